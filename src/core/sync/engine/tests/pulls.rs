//! Probes, and the pulls that follow them.

use super::*;

#[test]
fn a_peer_that_comes_up_is_probed_at_once() {
    let mut bench = Bench::new(EngineConfig::default());
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::PeerUp(info(ANN))),
        [EngineCommand::Send(ANN, Message::Probe { root })]
    );
}

#[test]
fn peers_that_agree_exchange_only_a_hash() {
    let mut bench = Bench::with_peers(&[ANN]);
    let root = bench.view.0.root();
    assert_eq!(
        bench.receive(ANN, Message::Probe { root }),
        [EngineCommand::Send(ANN, Message::InSync { root })]
    );
    assert_eq!(bench.receive(ANN, Message::InSync { root }), []);
    let status = &bench.statuses()[0];
    assert!(status.agrees);
    assert_eq!(status.backlog, Some(Backlog::default()));
}

#[test]
fn a_different_root_digest_is_answered_with_all_summaries() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(US, 1)]);
    let response = bench.receive(ANN, Message::Probe { root: Root(9) });
    assert_eq!(response, [EngineCommand::Send(ANN, summaries(&[(US, 1)]))]);
}

#[test]
fn a_partition_that_differs_is_pulled_and_claimed_with_the_last_page() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 1)]);
    assert_eq!(
        bench.receive(ANN, summaries(&[(ANN, 1), (BOB, 1)])),
        [EngineCommand::Send(
            ANN,
            pull(0, &[(BOB, 1)], &[(BOB, 1)], None)
        )]
    );
    let reported = [(ANN, 1), (BOB, 1)];
    assert_eq!(
        bench.receive(ANN, delta(0, written(ANN, 1), &reported, 5, None)),
        [apply(0, written(ANN, 1), absorb(vector(&reported)))]
    );
    bench.hold(&reported);
    bench.now_ms += RECHECK_PERIOD_MS;
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [EngineCommand::Send(ANN, Message::Probe { root })]
    );
}

#[test]
fn a_claim_waits_until_all_earlier_pages_are_durable() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    assert_eq!(
        bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next)),
        [
            apply(0, written(ANN, 1), Claim::Nothing),
            EngineCommand::Send(ANN, pull(1, &[], &[], next)),
        ]
    );
    let last = delta(1, written(ANN, 2), &[(ANN, 2)], 5, None);
    assert_eq!(bench.receive(ANN, last), []);
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [apply(1, written(ANN, 2), absorb(vector(&[(ANN, 2)])))]
    );
}

#[test]
fn a_pull_with_a_failed_page_claims_nothing() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next));
    bench.receive(ANN, delta(1, written(ANN, 2), &[(ANN, 2)], 5, None));
    assert_eq!(bench.step(Event::ApplyFailed(Ticket(0))), []);
    assert_eq!(bench.step(Event::Applied(Ticket(1), Outcome::Applied)), []);
}

#[test]
fn a_pull_that_has_skipped_a_page_reads_on_and_claims_nothing_even_if_space_returns() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.view.1 = false;
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    assert_eq!(
        bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next)),
        [apply(0, written(ANN, 1), Claim::Nothing)]
    );
    assert_eq!(
        bench.step(Event::ApplyFailed(Ticket(0))),
        [EngineCommand::Send(ANN, pull(1, &[], &[], next))]
    );
    bench.view.1 = true;
    assert_eq!(
        bench.receive(ANN, delta(1, written(ANN, 2), &[(ANN, 2)], 5, None)),
        [apply(1, written(ANN, 2), Claim::Nothing)]
    );
    assert_eq!(bench.step(Event::Applied(Ticket(1), Outcome::Applied)), []);
}

#[test]
fn a_pass_over_a_changing_state_is_followed_by_another_with_a_greater_base() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    bench.receive(
        ANN,
        delta(0, written(ANN, 1), &[(ANN, 2)], 5, Some(cursor(ANN, 1))),
    );
    let moved = delta(1, written(ANN, 2), &[(ANN, 3)], 6, None);
    assert_eq!(
        bench.receive(ANN, moved),
        [apply(1, written(ANN, 2), Claim::Nothing)],
        "two pages wait to be committed, so no other is requested"
    );
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [EngineCommand::Send(ANN, pull(2, &[], &[(ANN, 2)], None))]
    );
    bench.step(Event::Applied(Ticket(1), Outcome::Applied));
    assert_eq!(
        bench.receive(ANN, delta(2, written(ANN, 3), &[(ANN, 3)], 6, None)),
        [apply(2, written(ANN, 3), absorb(vector(&[(ANN, 3)])))]
    );
}

#[test]
fn a_pass_with_equal_vectors_is_not_clean_if_the_content_changed() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    bench.receive(
        ANN,
        delta(0, written(ANN, 1), &[(ANN, 2)], 5, Some(cursor(ANN, 1))),
    );
    bench.step(Event::Applied(Ticket(0), Outcome::Applied));
    let moved = delta(1, written(ANN, 2), &[(ANN, 2)], 6, None);
    assert_eq!(
        bench.receive(ANN, moved),
        [
            apply(1, written(ANN, 2), Claim::Nothing),
            EngineCommand::Send(ANN, pull(2, &[], &[(ANN, 2)], None)),
        ]
    );
}

#[test]
fn late_repeated_and_foreign_pages_are_ignored() {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(BOB, page.clone()), []);
    assert_eq!(
        bench.receive(ANN, delta(1, written(ANN, 1), &[(ANN, 1)], 5, None)),
        []
    );
    assert_eq!(bench.receive(ANN, page.clone()).len(), 1);
    assert_eq!(bench.receive(ANN, page), []);
}

#[test]
fn a_pull_that_covers_more_than_ours_is_answered_with_a_page_and_a_pull() {
    let mut bench = Bench::with_peers(&[ANN]);
    let request = PullRequest {
        filter: None,
        id: PageId::new(0, 0, partition()),
        base: vector(&[(ANN, 3)]),
        cursor: None,
        obsolete: None,
        vector_encoding: vector_encoding(&[(ANN, 3)]),
    };
    assert_eq!(
        bench.receive(ANN, pull(0, &[(ANN, 3)], &[(ANN, 3)], None)),
        [
            EngineCommand::Serve(ANN, Request::Page(request)),
            EngineCommand::Send(ANN, pull(0, &[], &[], None)),
        ]
    );
}

#[test]
fn two_nodes_with_cells_that_nobody_can_claim_stop_pulling_from_each_other() {
    let mut bench = Bench::with_peers(&[ANN]);
    let mut open = PartitionState::clone(bench.view.0.partition(partition()));
    open.unclaimed = 1;
    bench.view.0.set(partition(), open);
    let mut theirs = pull(0, &[], &[], None);
    if let Message::Pull(DeltaRequest { open, .. }) = &mut theirs {
        *open = true;
    }
    let commands = bench.receive(ANN, theirs);
    let [
        EngineCommand::Serve(ANN, _),
        EngineCommand::Send(ANN, response),
    ] = commands.as_slice()
    else {
        panic!("{commands:?}");
    };
    let expected = not_fresh(pull(0, &[], &[], None));
    assert_eq!(
        *response, expected,
        "it does not report that our partition is open"
    );
}

#[test]
fn a_pull_that_waits_for_the_own_store_is_not_abandoned() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 2)]));
    let next = Some(cursor(ANN, 1));
    bench.receive(ANN, delta(0, written(ANN, 1), &[(ANN, 2)], 5, next));
    bench.receive(ANN, delta(1, written(ANN, 2), &[(ANN, 2)], 5, None));
    bench.now_ms = 2 * EngineConfig::default().stalled_after_ms;
    bench.step(Event::Tick);
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [apply(1, written(ANN, 2), absorb(vector(&[(ANN, 2)])))]
    );
}

#[test]
fn complete_partitions_that_differ_under_equal_vectors_are_reported() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 1)]);
    let mut damaged = PartitionState::clone(bench.view.0.partition(partition()));
    damaged.digest = 77;
    bench.view.0.set(partition(), damaged);
    assert_eq!(
        bench.receive(ANN, summaries(&[(BOB, 1)])).first(),
        Some(&EngineCommand::Diverged(ANN, partition()))
    );
}

#[test]
fn a_stalled_pull_is_abandoned_and_started_again_by_a_probe() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert_eq!(
        bench.receive(ANN, summaries(&[(ANN, 1)])),
        [],
        "already running"
    );
    bench.now_ms = EngineConfig::default().stalled_after_ms;
    bench.step(Event::Tick);
    let again = bench.receive(ANN, summaries(&[(ANN, 1)]));
    assert!(matches!(
        again.as_slice(),
        [EngineCommand::Send(
            ANN,
            Message::Pull(DeltaRequest {
                id: PageId {
                    pull: 1,
                    page: 0,
                    ..
                },
                ..
            })
        )]
    ));
}

#[test]
fn a_pull_is_not_stalled_while_bytes_of_a_page_arrive() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.receive(ANN, summaries(&[(ANN, 1)]));
    for _ in 0..50 {
        let activity = Activity {
            page: true,
            ..Activity::default()
        };
        bench.step(Event::Activity(ANN, activity));
        assert_eq!(bench.tick(5_000), []);
    }
    let page = delta(0, written(ANN, 1), &[(ANN, 1)], 5, None);
    assert_eq!(bench.receive(ANN, page).len(), 1);
}
