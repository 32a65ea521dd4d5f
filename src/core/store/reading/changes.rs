//! Reads the changes after a cut, page by page, in the order of the index `log`.
//!
//! Law: a client that reads all pages receives every entity with a stored cell that its cut does
//! not cover, if that cell was stored when the first page began. Changes during the reading may be
//! missing. In the end, the client holds the cut from the start of the first page, and that cut
//! does not cover them. So the pages may come from different snapshots.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{Dot, Entity, VersionVector};
use grapevine_model::{Cut, EntityId, PartitionId};

use super::{selected_log::SelectedLog, selection::Selection};
use crate::{DeltaBudget, Rows, State, StoreError, read_entity};

/// A page examines at most this many writes to its ranges for each entity that it may hold. So it
/// ends even if no entity belongs in it.
const MAX_SCANNED_PER_ENTITY: usize = 100;
/// A page ends when the search for these writes has cost as much as so many rows of the log.
const MAX_SEARCH_COST: usize = 100_000;

/// The start of the next page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangesCursor {
    /// The partition in which the next page starts.
    pub partition: PartitionId,
    /// The last write that was read there; `None` at the beginning of the partition.
    pub after: Option<Dot>,
    /// Whether the earlier pages of this partition used the same cut. Only then have they sent
    /// every entity that has an uncovered write up to `after`.
    pub has_same_base: bool,
}

impl ChangesCursor {
    /// The start of the first page.
    #[cfg(test)]
    pub(crate) const START: Self = Self {
        partition: PartitionId::new(0),
        after: None,
        has_same_base: true,
    };
}

/// One page of changes.
#[derive(Debug)]
pub struct ChangesPage {
    /// The current entities, each once. A removed entity is hidden.
    pub entities: Vec<(EntityId, Entity)>,
    /// The start of the next page; `None` after the last one.
    pub next: Option<ChangesCursor>,
}

/// Returns one page, from `cursor` on, of the entities in `selection` that changed after `since`.
/// Without `since` the client knows nothing yet, so removed entities are left out. `state` must
/// belong to `rows`.
///
/// Cost: in each changed partition, proportional to the writes after `since` or to the entities in
/// `selection`, whichever is less. With many hundreds of such entities, it is always the writes.
/// A partition without the folders of `selection` usually needs no read.
pub fn read_changes(
    rows: &dyn Rows,
    state: &State,
    since: Option<&Cut>,
    cursor: ChangesCursor,
    budget: DeltaBudget,
    selection: &Selection<'_>,
) -> Result<ChangesPage, StoreError> {
    let nothing = VersionVector::default();
    let mut page = ChangesPage {
        entities: Vec::new(),
        next: None,
    };
    let mut bytes = 0;
    let mut scanned = 0;
    let mut cost = 0;
    let mut seen = BTreeSet::new();
    let mut after = cursor.after;
    for partition in PartitionId::user_partitions().skip(cursor.partition.index()) {
        let base = since.map_or(&nothing, |since| since.vector(partition));
        let current = state.partition(partition);
        // The vector does not cover unclaimed cells, so such cells can still be new to the client.
        if base.includes(&current.vector) && current.unclaimed == 0 {
            after = None;
            continue;
        }
        let has_same_base = after.is_none() || cursor.has_same_base;
        let log = SelectedLog {
            rows,
            partition,
            state: current,
            base,
            selection,
            skips_hidden: since.is_none(),
        };
        log.require_intact()?;
        if !log.may_have_entities() {
            after = None;
            continue;
        }
        let cursor_at = |after| ChangesCursor {
            partition,
            after,
            has_same_base,
        };
        let mut key_budget = log.key_budget();
        loop {
            if cost >= MAX_SEARCH_COST {
                page.next = Some(cursor_at(after));
                return Ok(page);
            }
            // A scan of the keys returns all remaining writes, or nothing if it costs too much. So
            // that scan is tried only once for each partition.
            let batch = if let Some(max_cost) = key_budget.take()
                && let Some(batch) = log.scan_keys(after, max_cost)?
            {
                batch
            } else {
                log.scan_log(after, budget.entities.saturating_add(1))?
            };
            cost += batch.cost;
            for (dot, id) in batch.writes {
                if page.entities.len() >= budget.entities
                    || bytes >= budget.bytes
                    || scanned >= budget.entities.saturating_mul(MAX_SCANNED_PER_ENTITY)
                {
                    page.next = Some(cursor_at(after));
                    return Ok(page);
                }
                after = Some(dot);
                scanned += 1;
                if !seen.insert(id.clone()) {
                    continue;
                }
                let Some(entity) = read_entity(rows, &id)? else {
                    continue;
                };
                // The log can have several writes of one entity. The entity is sent at its first
                // uncovered write, which may have been on an earlier page.
                let first = entity.uncovered_dots(base).first().copied();
                let is_duplicate = has_same_base && first.is_some_and(|first| first < dot);
                if is_duplicate || (since.is_none() && !entity.is_visible()) {
                    continue;
                }
                bytes += entity.encoded_bytes();
                page.entities.push((id, entity));
            }
            after = batch.next;
            if after.is_none() {
                break;
            }
        }
        seen.clear();
    }
    Ok(page)
}

/// The reason why a position cannot be used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum PositionError {
    /// The position is too old, or its incarnation is lost together with writes that no other node
    /// has.
    #[error(
        "this position is no longer valid: it is too old, or the node that gave it is lost together with writes \
         that no other node has; read everything again, without a position"
    )]
    Gone,
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
}
