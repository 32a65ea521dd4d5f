//! A model check of push, pull, claim and garbage collection: it searches every interleaving of a
//! few writes on three replicas.
//!
//! The model is small and does not share code with the product, so it finds mistakes in the design.
//! The simulation also finds mistakes in the code. Each rule is switched off once, and the check
//! must then fail.
//!
//! `cargo test --test sim model_check -- --ignored` searches further, for some minutes.

#![allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "vectors read like those of the product, which are not small"
)]

mod id_handover;
mod own_edits;
mod protocol;
mod state;

use protocol::{Action, Protocol, Pulls, Rule};
use stateright::{Checker, HasDiscoveries, Model};

const THREADS: usize = 2;

/// Edits of two entities while a replica pulls the partition page by page. Nothing is collected.
fn pulling() -> Protocol {
    Protocol {
        broken: None,
        prelude: Vec::new(),
        writes: 2,
        entities: 2,
        collectors: 0,
        edits_only: true,
        pulls: Pulls::Paged,
    }
}

/// Edits, deletions, removals and re-creations of one entity while two replicas collect garbage.
fn collecting() -> Protocol {
    Protocol {
        broken: None,
        prelude: Vec::new(),
        writes: 2,
        entities: 1,
        collectors: 2,
        edits_only: false,
        pulls: Pulls::Whole,
    }
}

/// Searches every state. The states named in `seen` must occur, or the search would prove nothing.
fn assert_holds(protocol: Protocol, seen: &[&'static str]) {
    let checker = protocol.checker().threads(THREADS).spawn_bfs().join();
    for name in [
        "equal vectors, equal digests",
        "a covered write is held, replaced or collected",
        "every replica covers every GC frontier",
    ] {
        checker.assert_no_discovery(name);
    }
    for name in seen {
        checker.assert_any_discovery(name);
    }
}

/// Searches until a property that must always hold does not.
fn assert_fails(protocol: Protocol) {
    let checker = protocol
        .checker()
        .threads(THREADS)
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let discoveries = checker.discoveries();
    let broken = discoveries.keys().any(|name| !name.starts_with("seen: "));
    assert!(
        broken,
        "{} states, and every property holds",
        checker.unique_state_count()
    );
}

const SEEN: [&str; 2] = [
    "seen: garbage was collected",
    "seen: an entity is created again where it was collected",
];

#[test]
fn a_pull_claims_only_what_it_received() {
    assert_holds(pulling(), &[]);
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn garbage_collection_changes_nothing_that_is_shown() {
    assert_holds(collecting(), &SEEN);
}

#[test]
fn pages_that_arrive_after_a_collection_do_no_harm() {
    assert_holds(
        Protocol {
            writes: 1,
            entities: 2,
            collectors: 1,
            pulls: Pulls::Slow,
            ..collecting()
        },
        &SEEN[..1],
    );
}

#[test]
#[ignore = "takes minutes"]
fn three_edits_while_pages_arrive_do_no_harm() {
    assert_holds(
        Protocol {
            writes: 3,
            ..pulling()
        },
        &[],
    );
}

#[test]
#[ignore = "takes minutes"]
fn three_writes_while_one_replica_collects_do_no_harm() {
    assert_holds(
        Protocol {
            writes: 3,
            collectors: 1,
            ..collecting()
        },
        &SEEN,
    );
}

#[test]
fn a_claim_before_the_delta_is_complete_is_found() {
    let mut protocol = pulling();
    protocol.broken = Some(Rule::ClaimWhenComplete);
    assert_fails(protocol);
}

#[test]
fn a_claim_of_pages_with_different_contents_is_found() {
    let mut protocol = pulling();
    protocol.broken = Some(Rule::ClaimCleanPassesOnly);
    protocol.prelude = vec![
        Action::Edit(1, 0, 1),
        Action::Push(0, 2),
        Action::Edit(1, 1, 1),
        Action::Push(0, 3),
    ];
    protocol.writes = 3;
    assert_fails(protocol);
}

#[test]
fn a_collection_of_what_a_replica_lacks_is_found() {
    let mut protocol = collecting();
    protocol.broken = Some(Rule::CollectWhenAllReport);
    assert_fails(protocol);
}

/// All replicas have the removal, but one of them has made a write that the collector lacks.
#[test]
fn a_collection_before_the_reports_are_covered_is_found() {
    let mut protocol = collecting();
    protocol.broken = Some(Rule::CollectWhenReportsAreIncluded);
    protocol.collectors = 1;
    protocol.prelude = vec![
        Action::Remove(1, 0),
        Action::Push(0, 1),
        Action::Report(0, 1),
        Action::Delete(2, 0, 1),
    ];
    protocol.writes = 3;
    assert_fails(protocol);
}

/// An entity is created again where it was collected, while another replica still holds the removed
/// one.
#[test]
fn a_new_entity_without_a_clearing_is_found() {
    let mut protocol = collecting();
    protocol.broken = Some(Rule::ClearWhenRecreated);
    protocol.collectors = 1;
    assert_fails(protocol);
}

/// The edit that brought an entity back is undone. Then the removal alone decides what is shown.
#[test]
fn a_collection_of_the_removal_of_a_held_value_is_found() {
    let mut protocol = collecting();
    protocol.broken = Some(Rule::KeepRemovalsOfStoredEntities);
    protocol.collectors = 1;
    protocol.prelude = vec![
        Action::Remove(1, 0),
        Action::Edit(0, 0, 1),
        Action::Push(0, 1),
        Action::Push(1, 2),
    ];
    protocol.writes = 3;
    assert_fails(protocol);
}
