//! Peers that are behind the GC frontier.

use super::*;

/// Returns a node that has collected four writes of its own, with one peer.
fn collected() -> Bench {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 5)]);
    bench.collect(&[(US, 4)]);
    bench
}

fn behind(ours: &[(ReplicaId, u64)], collected: &[(ReplicaId, u64)]) -> Message {
    Message::Behind {
        id: PageId::new(0, 0, partition()),
        vector: CompactVector::whole(&vector(ours)),
        frontier: compact_frontier(collected),
    }
}

#[test]
fn a_pull_from_a_peer_behind_the_frontier_is_answered_with_behind() {
    let mut bench = collected();
    let response = behind(&[(US, 5)], &[(US, 4)]);
    assert_eq!(
        bench.receive(ANN, pull(0, &[(US, 3)], &[(US, 3)], None)),
        [EngineCommand::Send(ANN, response.clone())]
    );
    assert_eq!(
        bench.receive(ANN, not_fresh(pull(0, &[], &[], None))),
        [EngineCommand::Send(ANN, response)],
        "it already has cells of the partition"
    );
    let served = bench.receive(ANN, pull(0, &[(US, 4)], &[(US, 4)], None));
    assert!(matches!(
        served[..],
        [EngineCommand::Serve(ANN, Request::Page(_))]
    ));
}

#[test]
fn an_empty_peer_is_never_behind_the_frontier() {
    let mut bench = collected();
    let served = bench.receive(ANN, pull(0, &[], &[], None));
    assert!(matches!(
        served[..],
        [EngineCommand::Serve(ANN, Request::Page(_))]
    ));
}

#[test]
fn a_page_from_a_peer_behind_the_frontier_is_ignored() {
    let mut bench = collected();
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    let page = delta(0, written(ANN, 1), &[(ANN, 1), (US, 3)], 5, None);
    assert_eq!(bench.receive(ANN, page), []);
    let mut bench = collected();
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    let page = delta(0, written(ANN, 1), &[(ANN, 1), (US, 4)], 5, None);
    assert_eq!(bench.receive(ANN, page).len(), 1);
}

#[test]
fn a_push_is_accepted_only_from_a_peer_known_to_cover_the_frontier() {
    let mut bench = collected();
    let pulled = bench.receive(ANN, push(vec![record(ANN, 0, 1)]));
    assert!(
        matches!(pulled[..], [EngineCommand::Send(ANN, Message::Pull { .. })]),
        "{pulled:?}"
    );
    let mut bench = collected();
    bench.receive(ANN, pull(0, &[(US, 4)], &[(US, 4)], None));
    let taken = bench.receive(ANN, push(vec![record(ANN, 0, 1)]));
    assert!(
        matches!(taken[..], [EngineCommand::Apply { .. }]),
        "{taken:?}"
    );
    // A reconnect makes its earlier reports invalid.
    bench.step(Event::PeerUp(info(ANN)));
    let pulled = bench.receive(ANN, push(vec![record(ANN, 0, 1)]));
    assert!(
        matches!(pulled[..], [EngineCommand::Send(..)]),
        "{pulled:?}"
    );
}

#[test]
fn a_pull_is_not_claimed_if_the_frontier_rose_above_our_vector() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 2)]);
    bench.receive(ANN, summaries(&[(ANN, 1), (BOB, 3)]));
    let mut last = delta(0, written(ANN, 1), &[(ANN, 1), (BOB, 3)], 5, None);
    if let Message::Delta { delta, .. } = &mut last {
        delta.frontier = Some(compact_frontier(&[(BOB, 3)]));
    }
    assert_eq!(bench.receive(ANN, last), []);
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 2)]);
    bench.receive(ANN, summaries(&[(ANN, 1), (BOB, 3)]));
    let mut last = delta(0, written(ANN, 1), &[(ANN, 1), (BOB, 3)], 5, None);
    if let Message::Delta { delta, .. } = &mut last {
        delta.frontier = Some(compact_frontier(&[(BOB, 2)]));
    }
    let claim = Claim::Absorb {
        vector: vector(&[(ANN, 1), (BOB, 3)]),
        frontier: frontier(&[(BOB, 2)]),
    };
    assert_eq!(bench.receive(ANN, last), [apply(0, written(ANN, 1), claim)]);
}

#[test]
fn an_empty_node_takes_over_the_frontier_with_its_first_pull() {
    let mut bench = Bench::with_peers(&[ANN]);
    assert_eq!(
        bench.receive(ANN, summaries(&[(ANN, 3)])),
        [EngineCommand::Send(ANN, pull(0, &[], &[], None))]
    );
    let mut last = delta(0, written(ANN, 3), &[(ANN, 3)], 5, None);
    if let Message::Delta { delta, .. } = &mut last {
        delta.frontier = Some(compact_frontier(&[(ANN, 2)]));
    }
    let claim = Claim::Absorb {
        vector: vector(&[(ANN, 3)]),
        frontier: frontier(&[(ANN, 2)]),
    };
    assert_eq!(bench.receive(ANN, last), [apply(0, written(ANN, 3), claim)]);
}

#[test]
fn an_empty_partition_is_pulled_from_one_peer_only() {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert_eq!(
        bench.receive(BOB, push(vec![record(BOB, 4, 5)])),
        [apply(
            0,
            written(BOB, 5),
            Claim::Advance {
                replica: BOB,
                after: Seq::new(4),
                upto: Seq::new(5),
                needs: CausalContext::default(),
            }
        )]
    );
    let commands = bench.step(Event::Applied(Ticket(0), Outcome::Gap));
    let pulls =
        |command: &EngineCommand| matches!(command, EngineCommand::Send(BOB, Message::Pull { .. }));
    assert!(!commands.iter().any(pulls), "{commands:?}");
}
