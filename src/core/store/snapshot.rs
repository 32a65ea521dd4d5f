//! A snapshot: everything that the node stores at one moment.
//!
//! A look-up reads the active memtable, then the frozen one, then `data.redb`. A
//! scan merges the three. A reader cannot tell where a row comes from.

use std::{
    borrow::Cow,
    cmp::Ordering,
    collections::BTreeSet,
    iter::Peekable,
    ops::{Bound, ControlFlow, Range},
    sync::Arc,
};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{
    Collection, Cursor, DeltaPage, EntityId, ExpiryRow, FieldIndex, PartitionId, PartitionSet,
    StoreHooks,
};

use super::{
    DeltaBudget, Listing, PrefetchedEntity, RowRange, RowValue, Rows, State, StoreError,
    StoredEntity, Table, Visit, break_if,
    files::memtable::{Lookup, Memtable, ScannedRow},
    list_entities, read_delta, read_entity,
    reading::{history::history_keys, listing::list_lazily},
    row_format,
    rows::{Order, require},
};
use crate::files::data::{Mark, long_values::MAX_SHORT_BYTES, view::DataView};

/// Everything that the node stores at one moment. Reads of a snapshot never wait for writes.
///
/// A live snapshot keeps old pages of `data.redb` in use, so take a new one every few seconds. If
/// the store closes, or reopens its files after an error, older snapshots return
/// [`StoreError::Closed`].
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The last commit that this snapshot includes.
    pub(super) commit: u64,
    /// The last commit that changed data of users.
    pub(super) changed: u64,
    pub(super) active: Arc<Memtable>,
    pub(super) frozen: Option<Arc<FrozenMemtable>>,
    pub(super) data: Arc<DataView>,
    pub(super) state: State,
    pub(super) access: Access,
}

/// The way in which the reads of a snapshot handle damage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// A read fails if it needs a damaged entity.
    Normal,
    /// Damaged entities seem not to exist.
    SkipDamaged,
    /// All reads fail for this reason, because any entity may be damaged.
    Refused(Arc<str>),
}

impl Snapshot {
    /// Returns a snapshot without a memtable.
    pub(super) fn from_file(data: Arc<DataView>, state: State, commit: u64) -> Self {
        Self {
            commit,
            changed: commit,
            active: Arc::default(),
            frozen: None,
            data,
            state,
            access: Access::Normal,
        }
    }

    /// Returns the same data without the damaged entities, for a reader that accepts their absence.
    #[must_use]
    pub fn without_damaged(&self) -> Self {
        let mut snapshot = self.clone();
        if snapshot.access == Access::Normal {
            snapshot.access = Access::SkipDamaged;
        }
        snapshot
    }

    /// Returns the vectors, digests, root digest and clock of the snapshot.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Returns [`StoreError::NotReplica`] unless the snapshot has all of `partitions` in full.
    pub fn require(&self, partitions: PartitionSet) -> Result<(), StoreError> {
        self.check_access()?;
        let missing = partitions.difference(self.state.whole()).iter().next();
        missing.map_or(Ok(()), |partition| Err(StoreError::NotReplica(partition)))
    }

    /// Like [`Self::require`], for sync. That also reads a partial partition.
    pub fn require_present(&self, partition: PartitionId) -> Result<(), StoreError> {
        self.check_access()?;
        require(self, partition)
    }

    /// Returns the number of the last commit in the snapshot. In one open store, a later snapshot
    /// has a greater number.
    #[must_use]
    pub const fn commit_number(&self) -> u64 {
        self.commit
    }

    /// Returns the number of the last commit that changed data of users, from local or remote
    /// writes.
    #[must_use]
    pub const fn changed(&self) -> u64 {
        self.changed
    }

    /// Returns the approximate number of rows that are not in `data.redb` yet. Each version of a
    /// row counts.
    #[must_use]
    pub fn memtable_rows(&self) -> usize {
        let frozen = self.frozen.as_ref();
        self.active.len() + frozen.map_or(0, |frozen| frozen.rows.len())
    }

    /// Returns the stored cells of an entity, hidden or not; `None` if there are none.
    pub fn entity(&self, id: &EntityId) -> Result<Option<Entity>, StoreError> {
        read_entity(self, id)
    }

    /// Returns false if `collection` has no entity in `partition`.
    pub fn may_have(
        &self,
        partition: PartitionId,
        collection: Collection,
    ) -> Result<bool, StoreError> {
        let prefix = [partition.get(), collection.into()];
        let frozen = self.frozen.iter().map(|frozen| &frozen.rows);
        let is_in_memtable = frozen
            .chain([&self.active])
            .any(|memtable| memtable.has_prefix(Table::Entities, &prefix));
        let is_damaged = !self.state.partition(partition).damaged.is_empty();
        Ok(is_damaged || is_in_memtable || self.data.may_have_entity(&prefix)?)
    }

    /// Calls `visit` for the entities of a listing in the order of their keys, until it breaks.
    pub fn list(
        &self,
        listing: &Listing<'_>,
        visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        list_entities(self, listing, visit)
    }

    /// Like [`Self::list`], for some partitions, and in either direction. A visible entity for
    /// which `is_needed` returns false may come as `None`, which saves its decoding.
    pub fn list_in(
        &self,
        partitions: PartitionSet,
        listing: &Listing<'_>,
        is_descending: bool,
        is_needed: &dyn Fn(&EntityId) -> bool,
        visit: &mut dyn FnMut(EntityId, Option<Entity>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let order = if is_descending {
            Order::Descending
        } else {
            Order::Ascending
        };
        list_lazily(self, partitions, order, listing, is_needed, visit)
    }

    /// Returns the keys of the maps in these `ranges` of the expiry index; `None` if the ranges have
    /// more than `max_rows`.
    pub fn maps_to_clean_up(
        &self,
        ranges: &[Range<Vec<u8>>],
        max_rows: usize,
    ) -> Result<Option<BTreeSet<String>>, StoreError> {
        let mut keys = BTreeSet::new();
        let mut rows = 0;
        for range in ranges {
            self.scan(
                Table::Search.range(&range.start, &range.end),
                &mut |row, _| {
                    let id = ExpiryRow::read(row).map(|row| row.id);
                    let map = id.filter(|id| id.collection() == FieldIndex::COLLECTION);
                    keys.extend(map.map(|id| id.key().to_owned()));
                    rows += 1;
                    break_if(rows > max_rows)
                },
            )?;
        }
        Ok((rows <= max_rows).then_some(keys))
    }

    /// Returns one page of the cells of `partition` that `base` does not cover.
    pub fn delta(
        &self,
        partition: PartitionId,
        base: &VersionVector,
        cursor: Option<Cursor>,
        budget: DeltaBudget,
    ) -> Result<DeltaPage, StoreError> {
        let state = self.state.partition(partition);
        read_delta(self, partition, state, base, cursor, budget)
    }

    /// Calls `visit` for the rows of `range` in `order`, until it breaks. A long value of
    /// `data.redb` or a large entity is read only if `reads_long` is true; otherwise it is empty.
    pub(super) fn walk(
        &self,
        range: RowRange<'_>,
        order: Order,
        reads_long: bool,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.check_access()?;
        let visit = &mut |key: &[u8], value: &[u8]| {
            if self.skips(range.table, key) {
                ControlFlow::Continue(())
            } else {
                visit(key, value)
            }
        };
        if range.ends_before(range.from) {
            return Ok(());
        }
        let end = match range.to {
            [] => Bound::Unbounded,
            to => Bound::Excluded(to),
        };
        let table = range.table;
        let bounds = (range.start(), end);
        let active = self.active.range(table, bounds, order, self.commit);
        let frozen = self
            .frozen
            .iter()
            .flat_map(|frozen| frozen.rows.range(table, bounds, order, self.commit));
        let mut memtable = MergedScan {
            order,
            over: active.peekable(),
            under: frozen.peekable(),
        };
        let mut stored = self.data.range(table, bounds, order)?;
        let mut memtable_row = memtable.next();
        let mut file_row = stored.next()?;
        loop {
            let is_first = |key: &[u8]| {
                memtable_row
                    .as_ref()
                    .is_none_or(|(other, _)| order.compare(key, other.as_ref()).is_lt())
            };
            if let Some(row) = file_row.as_ref().filter(|row| is_first(row.key)) {
                let is_read = reads_long || !row.is_long();
                let value = if is_read {
                    row.value()?
                } else {
                    Cow::default()
                };
                if visit(row.key, &value).is_break() {
                    return Ok(());
                }
                file_row = stored.next()?;
            } else if let Some((key, value)) = memtable_row {
                // The memtable is newer, so its row replaces the same row of the file.
                if file_row.as_ref().is_some_and(|row| row.key == key.as_ref()) {
                    file_row = stored.next()?;
                }
                let value = value.map(|value| {
                    if reads_long || value.as_large().is_none() {
                        value.into_bytes()
                    } else {
                        Bytes::new()
                    }
                });
                // A row without a value is a deletion, which the caller must not see.
                if let Some(value) = value
                    && visit(&key, &value).is_break()
                {
                    return Ok(());
                }
                memtable_row = memtable.next();
            } else {
                return Ok(());
            }
        }
    }

    /// Reads the entity of a write ahead. Returns `None` unless it has a short row. After an error,
    /// the writer reads the row itself and reports the error.
    #[must_use]
    pub fn prefetch_entity(&self, id: &EntityId, hooks: &StoreHooks) -> Option<PrefetchedEntity> {
        self.check_access().ok()?;
        let partition = id.partition();
        let key = row_format::entity_key(partition, id);
        let stored = match self.lookup(Table::Entities, &key) {
            Lookup::Absent => self.data.short_entity(&key).ok()??,
            Lookup::Row(RowValue::Bytes(row)) if row.len() <= MAX_SHORT_BYTES => {
                row_format::decode_entity(&row).ok()?
            }
            Lookup::Row(_) | Lookup::Deleted => return None,
        };
        let has_history = hooks.for_collection(id.collection()).history.is_some();
        let history = has_history.then(|| history_keys(self, partition, id));
        let view = Arc::downgrade(&self.data);
        Some(PrefetchedEntity {
            view,
            commit: self.commit,
            key,
            stored,
            history: history.transpose().ok()?,
        })
    }

    fn check_access(&self) -> Result<(), StoreError> {
        match &self.access {
            Access::Normal | Access::SkipDamaged => Ok(()),
            Access::Refused(reason) => Err(StoreError::Unrepairable(reason.to_string())),
        }
    }

    /// Returns true for the row of a damaged entity, if this snapshot leaves them out.
    fn skips(&self, table: Table, key: &[u8]) -> bool {
        let has_key = |id: &EntityId| row_format::entity_key(id.partition(), id) == key;
        self.access == Access::SkipDamaged
            && table == Table::Entities
            && self.state.damaged().iter().any(has_key)
    }

    /// Looks up the newest version of a row in the memtable.
    fn lookup(&self, table: Table, key: &[u8]) -> Lookup {
        if self.skips(table, key) {
            return Lookup::Deleted;
        }
        match (self.active.get(table, key, self.commit), &self.frozen) {
            (Lookup::Absent, Some(frozen)) => frozen.rows.get(table, key, self.commit),
            (found, _) => found,
        }
    }
}

impl Rows for Snapshot {
    fn present(&self) -> PartitionSet {
        self.state.present()
    }

    fn damaged(&self) -> &[EntityId] {
        match self.access {
            Access::Normal | Access::Refused(_) => self.state.damaged(),
            Access::SkipDamaged => &[],
        }
    }

    fn may_have_keys(&self, partition: PartitionId, collection: Collection) -> bool {
        self.state.may_have_keys(partition, collection)
    }

    fn may_have_prefix(&self, prefix: &[u8]) -> bool {
        let frozen = self.frozen.iter().map(|frozen| &frozen.rows);
        let mut memtables = frozen.chain([&self.active]);
        self.check_access().is_err()
            || !self.state.damaged().is_empty()
            || self.data.may_have_prefix(prefix)
            || memtables.any(|memtable| memtable.has_prefix_sorted(Table::Entities, prefix))
    }

    fn is_current(&self, entity: &PrefetchedEntity) -> bool {
        let is_unchanged = |table, key: &[u8]| {
            let frozen = self.frozen.iter().map(|frozen| &frozen.rows);
            let mut memtables = frozen.chain([&self.active]);
            memtables.all(|memtable| memtable.last_commit(table, key) <= Some(entity.commit))
        };
        let mut history = entity.history.iter().flatten();
        self.access == Access::Normal
            && std::ptr::addr_eq(entity.view.as_ptr(), Arc::as_ptr(&self.data))
            && entity.commit <= self.commit
            && is_unchanged(Table::Entities, &entity.key)
            && history.all(|(key, _)| is_unchanged(Table::History, key))
    }

    fn stored_entity(&self, key: &[u8]) -> Result<Option<StoredEntity>, StoreError> {
        self.check_access()?;
        match self.lookup(Table::Entities, key) {
            Lookup::Row(value) => value.to_entity().map(Some),
            Lookup::Deleted => Ok(None),
            Lookup::Absent => self.data.entity(key),
        }
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.check_access()?;
        match self.lookup(table, key) {
            Lookup::Row(value) => Ok(Some(value.into_bytes())),
            Lookup::Deleted => Ok(None),
            Lookup::Absent => self.data.get(table, key),
        }
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.walk(range, Order::Ascending, true, visit)
    }

    fn scan_short(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.walk(range, Order::Ascending, false, visit)
    }

    fn scan_reversed(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.walk(range, Order::Descending, true, visit)
    }
}

/// Merges two sequences of rows in the same order. Of two rows with the same key it returns the one
/// from `over`. Rows are read only when they are needed.
struct MergedScan<A: Iterator<Item = ScannedRow>, B: Iterator<Item = ScannedRow>> {
    order: Order,
    over: Peekable<A>,
    under: Peekable<B>,
}

impl<A: Iterator<Item = ScannedRow>, B: Iterator<Item = ScannedRow>> MergedScan<A, B> {
    fn next(&mut self) -> Option<ScannedRow> {
        let order = match (self.over.peek(), self.under.peek()) {
            (Some((over, _)), Some((under, _))) => self.order.compare(over, under),
            (Some(_), None) => Ordering::Less,
            (None, Some(_) | None) => Ordering::Greater,
        };
        match order {
            Ordering::Less => self.over.next(),
            Ordering::Greater => self.under.next(),
            Ordering::Equal => {
                self.under.next();
                self.over.next()
            }
        }
    }
}

/// A memtable that is being written to `data.redb`.
#[derive(Debug)]
pub(crate) struct FrozenMemtable {
    pub(crate) rows: Arc<Memtable>,
    /// The state that includes these rows.
    pub(crate) state: State,
    /// The last commit in it.
    pub(crate) mark: Mark,
}
