//! Stores the earlier versions of entities, for collections that have a history. These rows exist
//! only on this node. They are written together with the row that changes.
//!
//! A replay of the write-ahead log creates the same rows. The replay does not know confirmed time,
//! so it may delete more old rows. The rows are in no digest and no peer gets them, so nodes may
//! store different versions.
//!
//! Two limits apply: the number of versions of an entity, and their age. Each new version deletes
//! up to [`MAX_SWEPT_VERSIONS`] versions that are too old, so old versions disappear faster than
//! new ones come.

use grapevine_crdt::raw::Timestamp;
use grapevine_model::{EntityId, PartitionId, Usage};
use serde::de::DeserializeOwned;

use super::WriteBatch;
use crate::{
    RowValue, Rows, StoreError, Table, break_if, prefetch::HistoryKeys,
    reading::history::history_keys, row_format,
};

/// The maximum number of expired versions that each new version deletes.
const MAX_SWEPT_VERSIONS: usize = 2;

impl WriteBatch<'_> {
    /// Stores an earlier version of an entity: what a change replaced, as the collection has
    /// encoded it.
    pub(super) fn remember(
        &mut self,
        partition: PartitionId,
        id: &EntityId,
        replaced: &[u8],
    ) -> Result<(), StoreError> {
        let versions = self.versions(partition, id)?;
        let last = versions.last();
        let number = last.map_or(0, |(key, _)| row_format::history_number(key)) + 1;
        let surplus = (versions.len() + 1).saturating_sub(self.history.versions);
        for (key, time) in versions.into_iter().take(surplus) {
            self.forget_version(key, time)?;
        }
        let key = row_format::history_key(partition, id, number);
        let row = row_format::version_value(replaced);
        self.add_usage(
            id.collection(),
            id.key(),
            Usage::from_version(id, row.len()),
        );
        self.put(Table::History, key, Some(row));
        self.sweep_history()
    }

    /// Deletes all versions of an entity that has changed on a node without the feature of its
    /// collection. That node cannot record the change. If it later runs with the feature again, an
    /// undo would otherwise take an earlier change for the last one.
    pub(super) fn forget_history(
        &mut self,
        partition: PartitionId,
        id: &EntityId,
    ) -> Result<(), StoreError> {
        for (key, time) in self.versions(partition, id)? {
            self.forget_version(key, time)?;
        }
        Ok(())
    }

    /// Returns the keys and times of the versions of an entity, the oldest first.
    fn versions(&self, partition: PartitionId, id: &EntityId) -> Result<HistoryKeys, StoreError> {
        if let Some((key, versions)) = self.prefetched_history.take()
            && key == row_format::entity_key(partition, id)
        {
            let [from, end] = row_format::history_range(partition, id);
            let mut changes = self.dirty[Table::History.index()].range(from..end);
            // The prefetched keys are valid only if this batch has not changed the history.
            if changes.next().is_none() {
                debug_assert_eq!(versions, history_keys(self, partition, id)?);
                return Ok(versions);
            }
        }
        history_keys(self, partition, id)
    }

    /// Returns the last change of an entity, including the changes of this batch; `None` if it is
    /// too old at `now`.
    pub(crate) fn last_change<V: DeserializeOwned>(
        &self,
        id: &EntityId,
        now: Timestamp,
    ) -> Result<Option<V>, StoreError> {
        let last = self.versions(id.partition(), id)?.pop();
        let row = last.map(|(key, _)| self.get(Table::History, &key));
        let Some(row) = row.transpose()?.flatten() else {
            return Ok(None);
        };
        let (time, version) = row_format::decode_version(&row)?;
        // A version of this commit has no time yet.
        let is_retained = time == Timestamp::ZERO || time >= self.history.forgotten_before(now);
        Ok(is_retained.then_some(version))
    }

    pub(super) fn forget_version(
        &mut self,
        key: Vec<u8>,
        time: Timestamp,
    ) -> Result<(), StoreError> {
        if self.usage.is_some()
            && let Some(row) = self.get(Table::History, &key)?
        {
            let id = row_format::parse_history_key(&key)?;
            let usage = Usage::from_version(&id, row.len());
            self.add_usage(id.collection(), id.key(), Usage::default() - usage);
        }
        let time_key = row_format::history_time_key(time, &key);
        self.put(Table::HistoryTimes, time_key, None);
        self.put(Table::History, key, None);
        Ok(())
    }

    /// Deletes some versions that were already too old when this commit began.
    fn sweep_history(&mut self) -> Result<(), StoreError> {
        let cutoff = self.history.forgotten_before(self.start_time);
        let end = cutoff.as_u64().to_be_bytes();
        let mut old = Vec::new();
        let range = Table::HistoryTimes.range_after(&self.history_cursor, &end);
        self.rows.scan(range, &mut |key, _| {
            old.push(key.to_vec());
            break_if(old.len() == MAX_SWEPT_VERSIONS)
        })?;
        for key in old {
            if let Some((time, version)) = row_format::parse_history_time(&key) {
                self.forget_version(version, time)?;
            }
            self.history_cursor = key;
        }
        Ok(())
    }

    /// Writes the time of this commit into its new versions. This happens at the end of the commit,
    /// because a replay knows only the clock after the commit.
    pub(super) fn stamp_history(&mut self) {
        let now = self.state().clock();
        let mut times = Vec::new();
        for (key, row) in &mut self.dirty[Table::History.index()] {
            if let Some(RowValue::Bytes(row)) = row
                && row_format::history_time(row) == Timestamp::ZERO
            {
                *row = row_format::with_history_time(row, now);
                times.push(row_format::history_time_key(now, key));
            }
        }
        for key in times {
            self.put(Table::HistoryTimes, key, Some(row_format::index_value()));
        }
    }
}
