//! The rank of an offline edit must be above everything that its writer had seen, and not above the
//! latest time allowed. An edit that arrives twice takes effect once.

use grapevine_crdt::raw::{
    CausalContext, Dot, Entity, FieldKey, FieldOutcome, LwwMapView, OfflineWrite, Rank, ReplicaId,
    Seq, Timestamp, Value,
};
use proptest::prelude::*;

const LATEST_MS: u64 = 10_000;

fn replica(number: u8) -> ReplicaId {
    ReplicaId::from_bytes([number; 16])
}

fn field() -> FieldKey {
    FieldKey::Attribute("title".into())
}

fn bytes(text: &str) -> Value {
    Value::Bytes(text.as_bytes().to_vec())
}

/// Builds an entity from edits of one field by several replicas. An edit has seen all earlier ones
/// or, if `alone`, none.
fn entity(writes: &[(u8, u64, bool)]) -> Entity {
    let mut entity = Entity::default();
    let mut seqs = [0; 4];
    for (number, ms, alone) in writes {
        seqs[usize::from(*number)] += 1;
        let dot = Dot::new(replica(*number), Seq::new(seqs[usize::from(*number)]));
        let nothing = Entity::default();
        let base = if *alone { &nothing } else { &entity };
        let value = format!("{number}-{ms}");
        let time = Timestamp::from_u64(Timestamp::from_unix_ms(*ms).as_u64() + dot.seq.get());
        for cell in LwwMapView::new(base).set("title", value.as_bytes(), dot, time) {
            entity.merge_cell(cell);
        }
    }
    entity
}

/// Covers the first writes of each replica, as many as `seqs` says.
fn first(seqs: [u64; 4]) -> CausalContext {
    let dots = |number: u8| (1..=seqs[usize::from(number)]).map(move |seq| (number, seq));
    (0..4)
        .flat_map(dots)
        .map(|(number, seq)| Dot::new(replica(number), Seq::new(seq)))
        .collect()
}

prop_compose! {
    fn writes()(writes in prop::collection::vec((0_u8..4, 1_u64..LATEST_MS, any::<bool>()), 0..12))
        -> Vec<(u8, u64, bool)> { writes }
}

proptest! {
    #[test]
    fn an_edit_wins_over_all_that_its_writer_had_seen_and_loses_nothing_else(
        writes in writes(),
        seen in prop::array::uniform4(0_u64..5),
        observed_ms in 0_u64..LATEST_MS,
        edit_ms in 0_u64..2 * LATEST_MS,
        mark in any::<u16>(),
    ) {
        let entity = entity(&writes);
        let seen = first(seen);
        let latest = Timestamp::from_unix_ms(LATEST_MS + 1);
        let observed = Rank::at(Timestamp::from_unix_ms(observed_ms));
        let edit = OfflineWrite {
            entity: &entity,
            seen: &seen,
            observed,
            edit_time: Timestamp::from_unix_ms(edit_ms),
            latest,
            mark,
        };
        let dot = Dot::new(replica(9), Seq::new(1));
        let stored: Vec<_> = entity.field(&field()).into_iter().flat_map(grapevine_crdt::raw::Field::cells).collect();
        let (cell, beaten_by) = match edit.decide(field(), bytes("mine"), dot) {
            FieldOutcome::Written(cell) => (cell, None),
            FieldOutcome::Beaten(cell, winner) => (cell, Some(winner)),
            other => return Err(TestCaseError::fail(format!("{other:?}"))),
        };
        prop_assert_eq!(cell.check(), Ok(()));
        prop_assert!(cell.cell.rank <= Rank::at(latest));
        prop_assert!(cell.cell.rank > observed || observed == Rank::default());
        let rank_ms = cell.cell.rank.time().unix_ms();
        prop_assert!(rank_ms + 1 >= edit_ms.min(LATEST_MS + 1), "the rank is not earlier than the edit");
        if let Some(winner) = beaten_by {
            prop_assert!(!seen.covers(winner.dot), "only an unseen cell can win");
            prop_assert!(winner.rank >= edit.rank(&field()));
        }
        for other in &stored {
            prop_assert!(beaten_by.is_some() || cell.cell.beats(other), "a written edit is visible");
            prop_assert!(!seen.covers(other.dot) || cell.cell.seen.covers(other.dot));
        }
        let mut after = entity.clone();
        after.merge_cell(cell);
        let is_visible = LwwMapView::new(&after).get("title") == Some(&b"mine"[..]);
        prop_assert_eq!(is_visible, beaten_by.is_none());
        // Neither the edit nor anything that its writer had not seen is lost.
        let after = after.field(&field()).expect("the edit was just merged");
        prop_assert!(after.cells().any(|cell| cell.dot == dot));
        for other in stored.iter().filter(|cell| !seen.covers(cell.dot)) {
            let known = after.cells().any(|cell| {
                cell.dot == other.dot || (cell.dot != dot && cell.seen.covers(other.dot))
            });
            let through_seen = stored.iter().any(|cell| {
                seen.covers(cell.dot) && cell.seen.covers(other.dot)
            });
            prop_assert!(known || through_seen);
        }
    }

    #[test]
    fn an_edit_that_arrives_twice_is_recognized_and_converges(
        writes in writes(),
        seen in prop::array::uniform4(0_u64..5),
        edit_ms in 0_u64..2 * LATEST_MS,
        apart_ms in 0_u64..1_000,
        mark in any::<u16>(),
    ) {
        let entity = entity(&writes);
        let seen = first(seen);
        let edit = |entity, edit_ms| OfflineWrite {
            entity,
            seen: &seen,
            observed: Rank::default(),
            edit_time: Timestamp::from_unix_ms(edit_ms),
            latest: Timestamp::from_unix_ms(LATEST_MS + 1_000),
            mark,
        };
        let here = Dot::new(replica(8), Seq::new(1));
        let there = Dot::new(replica(9), Seq::new(1));
        if let FieldOutcome::Written(cell) = edit(&entity, edit_ms).decide(field(), bytes("mine"), here) {
            let mut once = entity.clone();
            once.merge_cell(cell);
            // The edit arrives again at the same node, whose clock now gives it another time.
            let again = edit(&once, edit_ms + apart_ms).decide(field(), bytes("mine"), here);
            prop_assert_eq!(again, FieldOutcome::Unchanged);
            // The edit arrives at another node that has not received it.
            let other = edit(&entity, edit_ms + apart_ms).decide(field(), bytes("mine"), there);
            if let FieldOutcome::Written(cell) = other {
                once.merge_cell(cell);
            }
            prop_assert_eq!(LwwMapView::new(&once).get("title"), Some(&b"mine"[..]));
        }
    }
}

#[test]
fn an_offline_removal_keeps_what_its_writer_had_not_seen() {
    let entity = entity(&[(0, 1, false), (1, 2, false)]);
    let half = first([1, 0, 0, 0]);
    let all = first([1, 1, 0, 0]);
    let dot = Dot::new(replica(9), Seq::new(1));
    let remove = |seen| {
        let edit = OfflineWrite {
            entity: &entity,
            seen,
            observed: Rank::default(),
            edit_time: Timestamp::ZERO,
            latest: Timestamp::MAX,
            mark: 0,
        };
        let mut after = entity.clone();
        if let Some(cell) = edit.remove(dot) {
            assert_eq!(cell.check(), Ok(()));
            after.merge_cell(cell);
        }
        after
    };
    assert!(remove(&half).is_visible());
    assert!(!remove(&all).is_visible());
}
