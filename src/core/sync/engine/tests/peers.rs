//! Peers that connect, disconnect and lag, and limits on their number.

use super::*;

#[test]
fn a_lost_connection_ends_its_pulls() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    bench.step(Event::PeerDown(ANN));
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(ANN, page.clone()), []);
    bench.step(Event::PeerUp(info(ANN)));
    assert_eq!(bench.receive(ANN, page), []);
}

#[test]
fn a_random_peer_is_probed_about_once_in_a_refresh_period() {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    let step_ms = EngineConfig::default().refresh_period_ms / 10;
    let probes: usize = (0..200).map(|_| bench.tick(step_ms).len()).sum();
    assert!((16..=24).contains(&probes), "{probes} in 20 periods");
}

#[test]
fn the_number_of_pulls_is_bounded_and_the_others_wait() {
    let mut bench = Bench::new(EngineConfig {
        max_pulls_per_peer: 1,
        ..EngineConfig::default()
    });
    bench.step(Event::PeerUp(info(ANN)));
    let mut state = State::default();
    for partition in [4, 5].map(PartitionId::new) {
        let mut partition_state = PartitionState::default();
        partition_state.advance(ANN, Seq::new(1));
        state.set(partition, partition_state);
    }
    let summary = |(_, state): (_, &Arc<PartitionState>)| state.summary();
    let commands = bench.receive(
        ANN,
        Message::Summaries {
            root: state.root(),
            partitions: state.partitions().map(summary).collect(),
        },
    );
    assert_eq!(commands.len(), 1);
    let stalled = bench.tick(EngineConfig::default().stalled_after_ms);
    let probe = Message::Probe { root: Root(0) };
    assert_eq!(
        stalled,
        [EngineCommand::Send(ANN, probe)],
        "a silent peer gets no more requests"
    );
    let next = bench.receive(ANN, Message::Reports(Vec::new()));
    assert!(next.iter().any(|command| matches!(
        command,
        EngineCommand::Send(ANN, Message::Pull(request)) if request.id.partition.get() == 5
    )));
}

#[test]
fn the_backlog_counts_the_writes_that_each_side_lacks() {
    let mut bench = Bench::with_peers(&[ANN]);
    assert_eq!(bench.statuses()[0].backlog, None);
    bench.hold(&[(US, 5), (BOB, 1)]);
    bench.reports_vector(ANN, &[(ANN, 1), (US, 2)]);
    let backlog = Some(Backlog {
        outgoing: 4,
        incoming: 1,
    });
    assert_eq!(bench.statuses()[0].backlog, backlog);
    bench.step(Event::PeerDown(ANN));
    bench.now_ms += 50;
    let status = &bench.statuses()[0];
    assert!(!status.up && !status.agrees && !status.is_reachable());
    assert_eq!((status.backlog, status.last_heard_ms), (backlog, Some(50)));
}

#[test]
fn the_number_of_remembered_peers_is_bounded() {
    let mut bench = Bench::new(EngineConfig::default());
    for number in 0..=u128::try_from(MAX_PEERS_REMEMBERED).expect("the number fits") {
        bench.now_ms += 1;
        let peer = ReplicaId::from_bytes((number + 1_000_000).to_be_bytes());
        bench.step(Event::PeerUp(info(peer)));
        bench.step(Event::PeerDown(peer));
    }
    let statuses = bench.statuses();
    assert_eq!(statuses.len(), MAX_PEERS_REMEMBERED);
    let first = ReplicaId::from_bytes(1_000_000_u128.to_be_bytes());
    assert!(statuses.iter().all(|status| status.replica != first));
}

/// Returns a node whose pull from Ann was interrupted after the first of two pages.
fn interrupted() -> (Bench, [(ReplicaId, u64); 2], Cursor) {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.hold(&[(BOB, 1)]);
    let reported = [(ANN, 2), (BOB, 1)];
    bench.receive(ANN, summaries(&reported));
    let next = cursor(ANN, 1);
    let commands = bench.receive(ANN, delta(0, written(ANN, 1), &reported, 5, Some(next)));
    let second = pull(1, &[(BOB, 1)], &[(BOB, 1)], Some(next));
    assert_eq!(
        commands,
        [
            apply(0, written(ANN, 1), Claim::Nothing),
            EngineCommand::Send(ANN, not_fresh(second)),
        ]
    );
    bench.step(Event::PeerDown(ANN));
    (bench, reported, next)
}

#[test]
fn an_interrupted_pull_goes_on_after_a_reconnect() {
    let (mut bench, reported, next) = interrupted();
    bench.step(Event::Applied(Ticket(0), Outcome::Applied));
    bench.step(Event::PeerUp(info(ANN)));
    let second = not_fresh(pull(2, &[(BOB, 1)], &[(BOB, 1)], Some(next)));
    assert_eq!(
        bench.receive(ANN, summaries(&reported)),
        [EngineCommand::Send(ANN, second)]
    );
    let late = delta(1, written(ANN, 2), &reported, 5, None);
    assert_eq!(bench.receive(ANN, late), []);
    assert_eq!(
        bench.receive(ANN, delta(2, written(ANN, 2), &reported, 5, None)),
        [apply(1, written(ANN, 2), absorb(vector(&reported)))]
    );
}

#[test]
fn an_interrupted_pull_starts_again_if_it_cannot_go_on() {
    let begins_anew = |bench: &mut Bench, reported: &[(ReplicaId, u64)]| {
        bench.step(Event::PeerUp(info(ANN)));
        let commands = bench.receive(ANN, summaries(reported));
        assert!(
            matches!(
                &commands[..],
                [EngineCommand::Send(
                    ANN,
                    Message::Pull(DeltaRequest {
                        id: PageId { page: 0, .. },
                        cursor: None,
                        ..
                    })
                )]
            ),
            "{commands:?}"
        );
    };
    // A page of it could not be stored.
    let (mut bench, reported, _) = interrupted();
    bench.step(Event::ApplyFailed(Ticket(0)));
    begins_anew(&mut bench, &reported);
    // Another pull of the partition has started.
    let (mut bench, reported, _) = interrupted();
    bench.receive(BOB, summaries(&reported));
    bench.step(Event::PeerDown(BOB));
    begins_anew(&mut bench, &reported);
    // Ann broke the protocol.
    let (mut bench, reported, _) = interrupted();
    bench.step(Event::PeerUp(info(ANN)));
    bench.receive(ANN, Message::Hello(info(ANN), Vec::new()));
    bench.step(Event::PeerDown(ANN));
    begins_anew(&mut bench, &reported);
}
