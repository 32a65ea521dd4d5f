//! Finds the new writes to some ranges of keys in one partition, in the order of the log.
//!
//! There are two ways. A scan of the log costs as much as all clients have written. A scan of the
//! keys costs as much as the ranges hold: each entity, also a deleted one, names its own writes.
//! Both give the same entities in the same order, so each page and each node can choose anew.
//!
//! Costs are estimates. Their unit is the time to scan one row of the log.

use std::ops::ControlFlow;

use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_model::{EntityId, PartitionId, PartitionState, file};

use super::{delta::UncoveredLog, selection::Selection};
use crate::{Rows, StoreError, Table, break_if, break_on_error, read_entity, row_format};

/// The cost of finding the start of a range.
const SEEK_COST: usize = 16;
/// The cost of decoding an entity, beside its bytes.
const ENTITY_COST: usize = 4;
/// Decoding so many bytes has the cost 1.
const BYTES_PER_COST: usize = 64;
/// The cost of an entity that is too long for a scan to return it.
const LONG_ENTITY_COST: usize = 256;
/// Maximum cost of one batch, without seeks. Each page scans the keys of its partition again, so
/// without this limit the pages of a large set would take quadratic time.
const MAX_BATCH_COST: usize = 4_096;
/// With more ranges, a look-up of each can cost more than a scan of the log.
const MAX_FILTERED_RANGES: usize = 64;

/// Some writes that follow each other in a [`SelectedLog`].
#[derive(Debug, Default)]
pub(crate) struct LogBatch {
    /// Sorted by dot. Of several writes to one entity, all but the first may be missing.
    pub(crate) writes: Vec<(Dot, EntityId)>,
    /// The write after which the next batch begins; `None` at the end of the partition.
    pub(crate) next: Option<Dot>,
    pub(crate) cost: usize,
}

/// The writes to a selection in one partition that `base` does not cover. The parts of files are left
/// out by their keys, so their bytes are never read.
pub(crate) struct SelectedLog<'a> {
    pub(crate) rows: &'a dyn Rows,
    pub(crate) partition: PartitionId,
    pub(crate) state: &'a PartitionState,
    pub(crate) base: &'a VersionVector,
    pub(crate) selection: &'a Selection<'a>,
    /// True if the writes to hidden entities may be missing.
    pub(crate) skips_hidden: bool,
}

impl SelectedLog<'_> {
    /// Returns [`StoreError::Damaged`] if a disk has lost some of the writes.
    pub(crate) fn require_intact(&self) -> Result<(), StoreError> {
        self.log().require_intact(self.rows, &|id| self.selects(id))
    }

    /// Returns false if the partition has no entity in the ranges, not even a deleted one.
    pub(crate) fn may_have_entities(&self) -> bool {
        let ranges = self.selection.ranges.as_slice();
        ranges.len() > MAX_FILTERED_RANGES
            || ranges.iter().any(|range| {
                let key =
                    row_format::collection_key(self.partition, range.collection, &range.prefix);
                self.rows.may_have_prefix(&key)
            })
    }

    /// Returns the highest cost at which a scan of the keys is the better way, if it can be.
    pub(crate) fn key_budget(&self) -> Option<usize> {
        // A damaged entity may lack cells. It must fail only the clients that need them.
        let mut damaged = self.rows.damaged().iter();
        if damaged.any(|id| id.partition() == self.partition) {
            return None;
        }
        let writes = self.base.lag_behind(&self.state.vector);
        let writes = writes.saturating_add(self.state.unclaimed);
        let log_cost = usize::try_from(writes).unwrap_or(usize::MAX);
        let budget = log_cost.checked_sub(SEEK_COST * self.selection.ranges.as_slice().len())?;
        Some(budget.min(MAX_BATCH_COST))
    }

    /// Reads up to `max_writes` of the writes after `after` from the log.
    pub(crate) fn scan_log(
        &self,
        after: Option<Dot>,
        max_writes: usize,
    ) -> Result<LogBatch, StoreError> {
        let mut batch = LogBatch::default();
        self.log().scan(self.rows, after, &mut |dot, id| {
            batch.cost += 1;
            if self.selects(&id) {
                batch.writes.push((dot, id));
            }
            let is_full = batch.writes.len() >= max_writes || batch.cost >= MAX_BATCH_COST;
            batch.next = is_full.then_some(dot);
            break_if(is_full)
        })?;
        Ok(batch)
    }

    /// Reads all writes after `after` from the entities. Returns `None`, and decodes nothing, if
    /// that would cost more than `max_cost`.
    pub(crate) fn scan_keys(
        &self,
        after: Option<Dot>,
        max_cost: usize,
    ) -> Result<Option<LogBatch>, StoreError> {
        let mut batch = LogBatch::default();
        let mut entities = Vec::new();
        self.visit_entities(&mut |id, row| {
            // A long row is empty here. The hash of a hidden entity is 0.
            let is_hidden = !row.is_empty() && row_format::is_hidden(row);
            if self.skips(&id) || (self.skips_hidden && is_hidden) {
                batch.cost += 1;
                return break_if(batch.cost > max_cost);
            }
            batch.cost += match row_format::plain_length(row) {
                0 => LONG_ENTITY_COST,
                bytes => ENTITY_COST + bytes / BYTES_PER_COST,
            };
            entities.push((id, row.to_vec()));
            break_if(batch.cost > max_cost)
        })?;
        if batch.cost > max_cost {
            return Ok(None);
        }
        for (id, row) in entities {
            let entity = if row.is_empty() {
                read_entity(self.rows, &id)?.unwrap_or_default()
            } else {
                row_format::decode_entity(&row)?.entity
            };
            let dots = entity.uncovered_dots(self.base).into_iter();
            let new = dots.filter(|dot| Some(*dot) > after);
            batch.writes.extend(new.min().map(|dot| (dot, id)));
        }
        batch.writes.sort_unstable_by_key(|(dot, _)| *dot);
        Ok(Some(batch))
    }

    /// Visits the entities in the ranges with their rows. A long row may be empty.
    fn visit_entities(
        &self,
        visit: &mut dyn FnMut(EntityId, &[u8]) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let end = row_format::partition_end(self.partition);
        let mut next = self.selection.ranges.as_slice().first();
        let mut result = Ok(());
        while let Some(range) = next.take() {
            let from = row_format::collection_key(self.partition, range.collection, &range.prefix);
            let keys = Table::Entities.range(&from, &end);
            self.rows.scan_short(keys, &mut |key, row| {
                let flow = row_format::parse_entity_key(key).map(|id| {
                    if self.selection.ranges.contains(&id) {
                        return visit(id, row);
                    }
                    // The ranges before this key have no more entities, so they need no seek.
                    next = self.selection.ranges.next_after(&id);
                    ControlFlow::Break(())
                });
                break_on_error(flow, &mut result)
            })?;
        }
        result
    }

    fn selects(&self, id: &EntityId) -> bool {
        self.selection.ranges.contains(id) && !self.skips(id)
    }

    fn skips(&self, id: &EntityId) -> bool {
        file::is_part(id) || self.selection.excludes(id)
    }

    fn log(&self) -> UncoveredLog<'_> {
        UncoveredLog::new(self.partition, self.state, self.base)
    }
}
