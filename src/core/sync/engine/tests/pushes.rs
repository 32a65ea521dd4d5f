//! Pushes to peers and from peers.

use super::*;

#[test]
fn a_commit_is_pushed_to_all_peers_that_are_up() {
    let mut bench = Bench::with_peers(&[ANN, BOB]);
    bench.step(Event::PeerDown(BOB));
    let records: Arc<[_]> = vec![record(US, 0, 1)].into();
    assert_eq!(
        bench.step(Event::Committed(records.clone())),
        [EngineCommand::Push(vec![ANN], records)]
    );
}

#[test]
fn a_push_is_applied_and_a_gap_is_pulled() {
    let mut bench = Bench::with_peers(&[ANN]);
    let advance = |after, upto| Claim::Advance {
        replica: ANN,
        after: Seq::new(after),
        upto: Seq::new(upto),
        needs: CausalContext::default(),
    };
    assert_eq!(
        bench.receive(ANN, push(vec![record(ANN, 0, 1), record(ANN, 1, 2)])),
        [
            apply(0, written(ANN, 1), advance(0, 1)),
            apply(1, written(ANN, 2), advance(1, 2)),
        ],
        "the second record follows the first, which is not committed yet"
    );
    assert_eq!(
        bench.step(Event::Applied(Ticket(1), Outcome::Gap)),
        [EngineCommand::Send(ANN, not_fresh(pull(0, &[], &[], None)))],
        "the first record is not committed yet"
    );
    assert_eq!(
        bench.receive(ANN, push(vec![record(ANN, 2, 3)])),
        [apply(2, written(ANN, 3), Claim::Nothing)],
        "it is stored at once, and claimed after the pull"
    );
    let reported = [(ANN, 2)];
    bench.receive(ANN, delta(0, written(ANN, 2), &reported, 1, None));
    bench.hold(&reported);
    assert_eq!(
        bench.step(Event::Applied(Ticket(3), Outcome::Applied)),
        [apply(4, written(ANN, 3), advance(2, 3))]
    );
}

#[test]
fn a_covered_push_is_ignored() {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(ANN, 2)]);
    assert_eq!(bench.receive(ANN, push(vec![record(ANN, 1, 2)])), []);
}
