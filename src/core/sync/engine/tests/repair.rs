//! Divergences: partitions that must not differ, and their repair.

use grapevine_model::ListingPage;

use super::*;

fn diverged() -> Bench {
    let mut bench = Bench::with_peers(&[ANN]);
    bench.hold(&[(BOB, 1)]);
    let mut damaged = PartitionState::clone(bench.view.0.partition(partition()));
    damaged.digest = 77;
    bench.view.0.set(partition(), damaged);
    bench
}

fn list(pull: u64, page: u32, cursor: Option<EntityId>) -> Message {
    Message::List {
        id: PageId::new(pull, page, partition()),
        cursor,
    }
}

fn listing(page: u32, entries: Vec<(EntityId, u128)>, next: Option<EntityId>) -> Message {
    Message::Listing {
        id: PageId::new(0, page, partition()),
        listing: ListingPage { entries, next },
    }
}

fn cells(page: u32, handled: u32, entities: Vec<EntityCells>) -> Message {
    Message::Cells {
        id: PageId::new(0, page, partition()),
        clock: clock(),
        handled,
        entities,
    }
}

fn fetch(page: u32, ids: Vec<EntityId>) -> Message {
    Message::Fetch {
        id: PageId::new(0, page, partition()),
        ids,
    }
}

#[test]
fn differing_entities_are_listed_compared_fetched_and_merged() {
    let mut bench = diverged();
    assert_eq!(
        bench.receive(ANN, summaries(&[(BOB, 1)])),
        [
            EngineCommand::Diverged(ANN, partition()),
            EngineCommand::Send(ANN, list(0, 0, None)),
        ]
    );
    let alarm = bench.engine.divergences(bench.now());
    assert_eq!(alarm.len(), 1);
    assert_eq!((alarm[0].peer, alarm[0].partition), (ANN, partition()));
    let entries = vec![(id(), 5)];
    assert_eq!(
        bench.receive(ANN, listing(0, entries.clone(), None)),
        [EngineCommand::Compare(Comparison {
            repair: 0,
            partition: partition(),
            after: None,
            upto: None,
            theirs: entries,
        })]
    );
    assert_eq!(
        bench.step(Event::Compared(0, vec![id()])),
        [EngineCommand::Send(ANN, fetch(1, vec![id()]))]
    );
    assert_eq!(
        bench.receive(ANN, cells(1, 1, written(BOB, 1))),
        [apply(0, written(BOB, 1), Claim::Repair)],
        "its dot is covered, and it is merged nevertheless"
    );
    bench.now_ms += RECHECK_PERIOD_MS;
    let mut whole = PartitionState::clone(bench.view.0.partition(partition()));
    whole.digest = 0;
    bench.view.0.set(partition(), whole);
    let root = bench.view.0.root();
    assert_eq!(
        bench.step(Event::Applied(Ticket(0), Outcome::Applied)),
        [EngineCommand::Send(ANN, Message::Probe { root })]
    );
    bench.receive(ANN, Message::InSync { root });
    assert_eq!(bench.engine.divergences(bench.now()), []);
}

#[test]
fn an_unsuccessful_repair_is_repeated_with_growing_delays() {
    let mut bench = diverged();
    assert_eq!(bench.receive(ANN, summaries(&[(BOB, 1)])).len(), 2);
    bench.receive(ANN, listing(0, Vec::new(), None));
    bench.step(Event::Compared(0, Vec::new()));
    assert_eq!(bench.receive(ANN, summaries(&[(BOB, 1)])), [], "not yet");
    bench.now_ms = MIN_REPAIR_RETRY_MS;
    assert_eq!(
        bench.receive(ANN, summaries(&[(BOB, 1)])),
        [
            EngineCommand::Diverged(ANN, partition()),
            EngineCommand::Send(ANN, list(1, 0, None)),
        ]
    );
    bench.now_ms += MIN_REPAIR_RETRY_MS;
    assert_eq!(bench.receive(ANN, summaries(&[(BOB, 1)])), []);
}

#[test]
fn a_listing_goes_on_after_its_page_is_repaired() {
    let mut bench = diverged();
    bench.receive(ANN, summaries(&[(BOB, 1)]));
    bench.receive(ANN, listing(0, vec![(id(), 5)], Some(id())));
    assert_eq!(
        bench.step(Event::Compared(0, Vec::new())),
        [EngineCommand::Send(ANN, list(0, 1, Some(id())))]
    );
}

#[test]
fn an_answer_with_data_that_was_not_requested_is_refused() {
    let other = EntityId::new(Collection::Kv, "other").expect("short");
    for entries in [vec![(id(), 1), (id(), 2)], vec![(other.clone(), 1)]] {
        let mut bench = diverged();
        bench.receive(ANN, summaries(&[(BOB, 1)]));
        let commands = bench.receive(ANN, listing(0, entries, None));
        assert!(disconnected(&commands), "{commands:?}");
    }
    let foreign = vec![EntityCells {
        id: other,
        ..written(BOB, 1).remove(0)
    }];
    for (handled, entities) in [
        (0, Vec::new()),
        (2, Vec::new()),
        (1, foreign),
        (1, written(US, 9)),
        (1, [written(BOB, 1), written(BOB, 1)].concat()),
    ] {
        let mut bench = diverged();
        bench.receive(ANN, summaries(&[(BOB, 1)]));
        bench.receive(ANN, listing(0, vec![(id(), 5)], None));
        bench.step(Event::Compared(0, vec![id()]));
        let commands = bench.receive(ANN, cells(1, handled, entities));
        assert!(disconnected(&commands), "{commands:?}");
    }
    let mut bench = diverged();
    assert!(disconnected(&bench.receive(ANN, fetch(0, Vec::new()))));
    let mut bench = diverged();
    assert!(disconnected(
        &bench.receive(ANN, fetch(0, vec![id(), id()]))
    ));
}

#[test]
fn requests_for_entities_and_listings_are_served() {
    let mut bench = diverged();
    let commands = bench.receive(ANN, fetch(3, vec![id()]));
    let request = Request::Cells(PageId::new(0, 3, partition()), vec![id()], None);
    assert_eq!(commands, [EngineCommand::Serve(ANN, request)]);
    let commands = bench.receive(ANN, list(0, 0, Some(id())));
    assert!(matches!(
        commands[..],
        [EngineCommand::Serve(ANN, Request::List(..))]
    ));
}
