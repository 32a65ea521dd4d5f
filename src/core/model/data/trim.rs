//! Trims the conflicts of an entity: removes those that are too many or too old.
//!
//! Trimming is an ordinary write, but it does not rewrite the winning value. It writes a *marker*:
//! a cell of rank 0 without a value, whose causal context covers the trimmed cells. So the winning
//! value keeps its writer and time, a concurrent edit still wins, and an entity that was deleted at
//! the same time stays deleted. Markers are tombstones, and are garbage-collected like them.
//!
//! If two nodes trim at the same time, they leave two markers. That is stable, because a marker is
//! no reason to trim.
//!
//! A causal context holds the highest sequence number of each replica, so it cannot leave out an
//! earlier write of the same replica. So a conflict is kept if trimming it would also trim a cell
//! that must stay.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    CausalContext, Cell, Dot, Entity, Field, FieldCell, ReplicaId, Seq, Timestamp,
};

use crate::{data::register::marker, offline_edit::Duplicates};

/// How many conflicts of one field are kept. The latest ones stay.
pub const MAX_CONFLICTS_PER_FIELD: usize = 16;
/// How long a conflict is kept after it was written, in milliseconds (90 days).
pub const MAX_CONFLICT_AGE_MS: u64 = 90 * 24 * 60 * 60 * 1_000;

/// Returns the cells of the write `dot` at `now` that trims the conflicts of an entity; none if
/// there is nothing to trim. Law: after they are merged, there is nothing left to trim at `now`.
#[must_use]
pub fn trim(entity: &Entity, dot: Dot, now: Timestamp) -> Vec<FieldCell> {
    let duplicates = Duplicates::new(entity);
    entity
        .fields()
        .filter(|(key, field)| key.attribute().is_some() && !field.conflicts().is_empty())
        .filter_map(|(key, field)| {
            Some(marker(key.clone(), dot, trimmed(field, &duplicates, now)?))
        })
        .collect()
}

/// Returns the causal context of the marker for `field`; `None` if there is nothing to trim.
fn trimmed(field: &Field, duplicates: &Duplicates<'_>, now: Timestamp) -> Option<CausalContext> {
    let is_old = |cell: &Cell| {
        now.unix_ms().saturating_sub(cell.rank.time().unix_ms()) > MAX_CONFLICT_AGE_MS
    };
    let mut retained = EarliestWrites::default();
    retained.insert(field.winner().dot);
    let mut excess = Vec::new();
    let mut markers = Vec::new();
    let mut live: usize = 0;
    for cell in field.conflicts() {
        if cell.is_marker() {
            markers.push(cell);
        } else if duplicates.is_same_edit(cell.dot, field.winner().dot) {
            // Trimming it would make the winner a stale duplicate.
            retained.insert(cell.dot);
        } else if live < MAX_CONFLICTS_PER_FIELD && !is_old(cell) {
            live += 1;
            retained.insert(cell.dot);
        } else {
            excess.push(cell);
        }
    }
    excess.retain(|cell| !retained.is_covered_by(cell.dot));
    if excess.is_empty() {
        return None;
    }
    markers.retain(|cell| !retained.is_covered_by(cell.dot));
    let mut seen = CausalContext::default();
    for cell in excess.into_iter().chain(markers) {
        seen.merge(&cell.seen);
        seen.insert(cell.dot);
    }
    Some(seen)
}

/// The earliest write of each replica that is kept.
#[derive(Debug, Default)]
struct EarliestWrites(BTreeMap<ReplicaId, Seq>);

impl EarliestWrites {
    fn insert(&mut self, dot: Dot) {
        let seq = self.0.entry(dot.replica).or_insert(dot.seq);
        *seq = dot.seq.min(*seq);
    }

    /// Whether a causal context that contains `dot` also covers a cell that is kept.
    fn is_covered_by(&self, dot: Dot) -> bool {
        self.0.get(&dot.replica).is_some_and(|seq| *seq <= dot.seq)
    }
}
