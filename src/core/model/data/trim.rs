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

use grapevine_crdt::raw::{CausalContext, Cell, Dot, Entity, Field, FieldCell, Timestamp};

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
    let mut retained = vec![field.winner().dot];
    let mut excess = Vec::new();
    let mut live: usize = 0;
    for cell in field.conflicts().iter().filter(|cell| !cell.is_marker()) {
        if duplicates.is_same_edit(cell.dot, field.winner().dot) {
            // Trimming it would make the winner a stale duplicate.
            retained.push(cell.dot);
        } else if live < MAX_CONFLICTS_PER_FIELD && !is_old(cell) {
            live += 1;
            retained.push(cell.dot);
        } else {
            excess.push(cell);
        }
    }
    let seen = field.seen_except(retained);
    let trims_any = excess.iter().any(|cell| seen.covers(cell.dot));
    trims_any.then_some(seen)
}
