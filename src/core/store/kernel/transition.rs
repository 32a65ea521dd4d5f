//! Moves a partition to or from this node: the steps of a bootstrap, the release, and the deletion
//! of the rows.
//!
//! Invariants: only a present partition takes local writes and foreign data (13). A release checks
//! that the layout and the partition are still those that the owners confirmed (17).

use grapevine_model::{
    Claim, EntityCells, Op, PartitionId, PartitionSet, PartitionState, Presence, ReleaseCondition,
    Transition, Usage,
};

use super::{ONLY_DELETIONS, WriteBatch, frontier::raise_frontier, origin::CellOrigin};
use crate::{Rows, StoreError, Table, break_if, row_format};

/// Maximum number of rows of each table that one purge deletes.
const MAX_PURGED_ROWS: usize = 512;

/// A purge reads no more rows of a table once they have this many bytes.
const MAX_PURGED_BYTES: usize = 4 * 1024 * 1024;

/// The tables whose keys begin with the partition. The rows of the other two follow from these.
const PARTITIONED: [Table; 7] = [
    Table::Entities,
    Table::Log,
    Table::Garbage,
    Table::Remembered,
    Table::Conflicts,
    Table::History,
    Table::Sizes,
];

impl WriteBatch<'_> {
    /// Returns [`StoreError::NotReplica`] if the partition does not take the data of `op`.
    pub(crate) fn admit(&self, op: &Op) -> Result<(), StoreError> {
        let presence = self.state().partition(op.partition).presence;
        let is_admitted = match &op.claim {
            Claim::Transition(Transition::Page | Transition::Complete { .. }) => {
                presence == Presence::Bootstrapping
            }
            Claim::Transition(
                Transition::Bootstrap
                | Transition::Abort
                | Transition::Release(_)
                | Transition::Purge
                | Transition::MarkPartial
                | Transition::MarkWhole,
            ) => true,
            Claim::Nothing
            | Claim::Advance { .. }
            | Claim::Absorb { .. }
            | Claim::Repair
            | Claim::Restore
            | Claim::Index(_)
            | Claim::Collect { .. }
            | Claim::Rejoin(_) => presence.is_present(),
        };
        if is_admitted {
            Ok(())
        } else {
            Err(StoreError::NotReplica(op.partition))
        }
    }

    /// Applies a transition. Returns false if it does not fit the presence of the partition.
    pub(super) fn transition(
        &mut self,
        partition: PartitionId,
        state: &mut PartitionState,
        transition: &Transition,
        entities: &[EntityCells],
    ) -> Result<bool, StoreError> {
        match (transition, state.presence) {
            (Transition::Bootstrap, Presence::Absent) if !self.has_space() => {
                return Err(StoreError::NoSpace(ONLY_DELETIONS.to_owned()));
            }
            (Transition::Bootstrap, Presence::Absent) => state.presence = Presence::Bootstrapping,
            // With other limits of the history, a replay has more rows than the purges deleted.
            (Transition::Bootstrap, Presence::Deleting) if self.origin == CellOrigin::Wal => {
                while self.has_rows(partition)? {
                    self.purge(partition)?;
                }
                state.presence = Presence::Bootstrapping;
            }
            (Transition::Page, Presence::Bootstrapping) => {
                return self.merge_all(partition, &state.clone(), state, entities, None);
            }
            (Transition::Complete { vector, frontier }, Presence::Bootstrapping) => {
                let before = state.clone();
                self.claim(partition, state, vector)?;
                raise_frontier(state, frontier);
                self.merge_all(partition, &before, state, entities, None)?;
                state.presence = Presence::Present;
            }
            (Transition::MarkPartial, Presence::Present) => state.presence = Presence::Partial,
            (Transition::MarkWhole, Presence::Partial) => state.presence = Presence::Present,
            (Transition::Release(condition), Presence::Present | Presence::Partial)
                if self.may_release(partition, *condition) =>
            {
                self.make_absent(partition, state)?;
            }
            (Transition::Abort, Presence::Bootstrapping) => self.make_absent(partition, state)?,
            (Transition::Purge, Presence::Deleting) => {
                self.purge(partition)?;
                self.make_absent(partition, state)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn may_release(&self, partition: PartitionId, condition: Option<ReleaseCondition>) -> bool {
        let current = self.state().layout().map(|stored| ReleaseCondition {
            layout: stored.id,
            change_count: self.state().partition(partition).change_count,
        });
        let holds = self.origin == CellOrigin::Wal || condition.is_none() || condition == current;
        holds && PartitionSet::USER.contains(partition)
    }

    fn make_absent(
        &self,
        partition: PartitionId,
        state: &mut PartitionState,
    ) -> Result<(), StoreError> {
        let presence = if self.has_rows(partition)? {
            Presence::Deleting
        } else {
            Presence::Absent
        };
        *state = PartitionState {
            presence,
            change_count: state.change_count,
            ..PartitionState::default()
        };
        Ok(())
    }

    fn has_rows(&self, partition: PartitionId) -> Result<bool, StoreError> {
        for table in PARTITIONED {
            if !self.first_rows(table, partition, 1)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn first_rows(
        &self,
        table: Table,
        partition: PartitionId,
        limit: usize,
    ) -> Result<Vec<[Vec<u8>; 2]>, StoreError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let end = row_format::partition_end(partition);
        self.scan(table.range(&[partition.get()], &end), &mut |key, row| {
            rows.push([key.to_vec(), row.to_vec()]);
            bytes += row.len();
            break_if(rows.len() >= limit || bytes >= MAX_PURGED_BYTES)
        })?;
        Ok(rows)
    }

    /// Deletes the first rows of the partition in each table.
    fn purge(&mut self, partition: PartitionId) -> Result<(), StoreError> {
        for table in PARTITIONED {
            for [key, row] in self.first_rows(table, partition, MAX_PURGED_ROWS)? {
                if table == Table::History {
                    self.forget_version(key, row_format::history_time(&row))?;
                    continue;
                }
                if table == Table::Entities
                    && let Ok(id) = row_format::parse_entity_key(&key)
                    && (self.hooks.is_indexed(&id) || self.usage.is_some())
                {
                    let entity = row_format::decode_entity(&row)?.entity;
                    let usage = Usage::new(&id, &entity, row_format::plain_length(&row));
                    self.add_usage(id.collection(), id.key(), Usage::default() - usage);
                    for index_row in self.index_rows(&id, &entity) {
                        self.put_index_row(&index_row, None);
                    }
                }
                self.put(table, key, None);
            }
        }
        Ok(())
    }
}
