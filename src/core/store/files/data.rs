//! `data.redb`: all rows up to one commit number, the *mark*, in tables that are sorted by key.
//!
//! Invariant: one transaction writes the rows, vectors, digests, clock and mark of a flush. So the
//! mark always fits the rows.

mod blocks;
pub(crate) mod checked_table;
pub(crate) mod disk_reads;
mod entity_cache;
mod folder_filter;
pub(crate) mod log_deletions;
mod log_writer;
pub(crate) mod long_values;
mod pack_key;
pub(crate) mod packs;
pub(crate) mod page_checksums;
mod prewarm;
pub(crate) mod state_table;
pub(crate) mod view;
pub(crate) mod write_back;

use std::{
    collections::BTreeSet,
    ops::Bound,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{
    Layout, LeafId, LeafScope, LeafScopes, PartitionId, StoreHooks, StoredLayout,
};
use redb::{CompactionMode, Database, ReadableDatabase, TableHandle, WriteTransaction};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

pub(crate) use super::data::state_table::Mark;
use super::{
    data::{
        checked_table::Definition,
        entity_cache::EntityCache,
        folder_filter::FolderFilter,
        log_deletions::LOG_DELETIONS,
        log_writer::LogWriter,
        long_values::{LONG_VALUES, LongValues},
        packs::Merger,
        page_checksums::PageChecksums,
        state_table::{
            IDENTITY, MARK, RENEWED_ID, RowKind, SEARCH, STATE_TABLES, StateRows, StateWriter,
            StoredIdentity,
        },
        view::DataView,
    },
    memtable::Memtable,
};
use crate::{
    IndexCatalog, PartitionState, State, StoreError, Table,
    field_index::stored_index::StoredIndex,
    maintenance::alarm::{Alarm, FileAlarm},
    row_format,
    rows::Order,
};

/// The number of index rows that one transaction writes.
const SEARCH_BATCH_ROWS: usize = 64_000;

/// The open file.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) database: Database,
    pub(super) alarm: Arc<FileAlarm>,
    hooks: &'static StoreHooks,
    folders: Arc<FolderFilter>,
    pub(super) pages: Weak<PageChecksums>,
    /// If this is set, changes would stay in memory.
    pub(crate) is_read_only: bool,
}

impl Data {
    /// Uses an open database. In a new one it creates the tables and stores `new_store_id`. Readers
    /// raise `alarm` if the file fails.
    pub(crate) fn new(
        database: Database,
        new_store_id: Uuid,
        alarm: Arc<Alarm>,
        hooks: &'static StoreHooks,
    ) -> Result<Self, StoreError> {
        let mut data = Self {
            database,
            alarm: Arc::new(FileAlarm::new(alarm)),
            hooks,
            folders: Arc::new(FolderFilter::new(false)),
            pages: Weak::new(),
            is_read_only: false,
        };
        let transaction = data.begin()?;
        let tables = Table::ALL.map(definition);
        let tables = [&tables[..], &STATE_TABLES, &[LONG_VALUES, LOG_DELETIONS]].concat();
        for table in transaction.list_tables()? {
            if tables.iter().all(|known| known.name() != table.name()) {
                return Err(StoreError::UnknownTable {
                    file: "data.redb",
                    table: table.name().to_owned(),
                });
            }
        }
        let is_new = transaction.list_tables()?.next().is_none();
        if is_new {
            data.folders = Arc::new(FolderFilter::new(true));
            for table in tables {
                transaction.open_table(table)?;
            }
            let identity = StoredIdentity {
                store_id: *new_store_id.as_bytes(),
                boots: 0,
            };
            let mark = Mark {
                number: 0,
                chain: new_store_id.as_u128(),
                clock: Timestamp::ZERO,
            };
            put_meta(&transaction, IDENTITY, &identity)?;
            put_meta(&transaction, MARK, &mark)?;
            put_meta(&transaction, SEARCH, &hooks.index_version())?;
            transaction.commit()?;
        } else {
            transaction.abort()?;
        }
        Ok(data)
    }

    /// Returns the store id with which the files were created.
    pub(crate) fn store_id(&self) -> Result<Uuid, StoreError> {
        let identity: StoredIdentity = self.meta(IDENTITY)?;
        Ok(Uuid::from_bytes(identity.store_id))
    }

    /// Returns the store id that other nodes know.
    pub(crate) fn current_id(&self) -> Result<Uuid, StoreError> {
        match self.state_rows(&RowKind::Meta.key(&[]))?.renewed_id()? {
            Some(id) => Ok(Uuid::from_bytes(id)),
            None => self.store_id(),
        }
    }

    /// Replaces that id, durably. The new one has the same time, which tells the age of the store.
    pub(crate) fn renew_id(&self, leaf: Option<LeafId>, is_scoped: bool) -> Result<(), StoreError> {
        const TIME_BYTES: usize = 6;
        let mut id = Uuid::now_v7().into_bytes();
        id[..TIME_BYTES].copy_from_slice(&self.store_id()?.as_bytes()[..TIME_BYTES]);
        if let Some(leaf) = leaf {
            id = leaf.mint(Uuid::from_bytes(id), is_scoped).into_bytes();
        }
        self.set_meta(RENEWED_ID, &id)
    }

    /// Adds one to the number of starts, durably, and returns it.
    pub(crate) fn count_boot(&self) -> Result<u64, StoreError> {
        let mut identity: StoredIdentity = self.meta(IDENTITY)?;
        identity.boots += 1;
        self.set_meta(IDENTITY, &identity)?;
        Ok(identity.boots)
    }

    /// Writes the mark again, durably. If the last commit failed, reads may show a mark that the
    /// disk does not have, and the write-ahead log must not be trimmed up to it. The rows are safe:
    /// with quick repair, a commit syncs them before the page that refers to them.
    pub(crate) fn settle(&self) -> Result<(), StoreError> {
        let mark: Mark = self.meta(MARK)?;
        self.set_meta(MARK, &mark)
    }

    /// Writes the identity, the mark or the version of the search index, durably.
    pub(crate) fn set_meta(&self, name: &str, value: &impl Serialize) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        put_meta(&transaction, name, value)?;
        Ok(transaction.commit()?)
    }

    /// Returns true if the search index exists in the format of this version.
    pub(crate) fn has_current_search(&self) -> Result<bool, StoreError> {
        Ok(self.meta::<Vec<u8>>(SEARCH)? == self.hooks.index_version())
    }

    /// Builds the search index from the entities, unless a current one exists. It uses many
    /// transactions to limit the memory. After an interruption, the next start builds the index
    /// from the beginning.
    pub(crate) fn build_search_index(&self) -> Result<(), StoreError> {
        if self.has_current_search()? {
            return Ok(());
        }
        tracing::info!("building the search index");
        let transaction = self.begin()?;
        transaction.delete_table(definition(Table::Search))?;
        transaction.open_table(definition(Table::Search))?;
        put_meta(&transaction, SEARCH, &Vec::<u8>::new())?;
        transaction.commit()?;
        let view = self.view()?;
        let all = (Bound::Unbounded, Bound::Unbounded);
        let mut rows = view.range(Table::Entities, all, Order::Ascending)?;
        let mut batch = BTreeSet::new();
        let mut entities_read: u64 = 0;
        while let Some(row) = rows.next()? {
            let id = row_format::parse_entity_key(row.key)?;
            if !self.hooks.is_indexed(&id) {
                continue;
            }
            let stored = row_format::decode_entity(&row.value()?)?;
            batch.extend(self.hooks.index_rows(&id, &stored.entity));
            entities_read += 1;
            if batch.len() >= SEARCH_BATCH_ROWS {
                self.put_search(&core::mem::take(&mut batch), false)?;
                tracing::info!(entities_read, "building the search index");
            }
        }
        self.put_search(&batch, true)?;
        tracing::info!(entities_read, "built the search index");
        Ok(())
    }

    fn put_search(&self, rows: &BTreeSet<Bytes>, is_complete: bool) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        put_rows(&transaction, Table::Search, |packs| {
            let value = row_format::index_value();
            rows.iter()
                .try_for_each(|key| Ok(packs.put(key, Some(&value))?))
        })?;
        if is_complete {
            put_meta(&transaction, SEARCH, &self.hooks.index_version())?;
        }
        Ok(transaction.commit()?)
    }

    /// Reads the mark and the state at the mark.
    pub(crate) fn load(&self) -> Result<(Mark, State), StoreError> {
        let (mark, mut state) = self.state_rows(&[])?.decode()?;
        let id = Layout::entity_id();
        if let Some(stored) = self
            .view()?
            .entity(&row_format::entity_key(id.partition(), &id))?
        {
            let mut member_list = PartitionState::clone(state.partition(id.partition()));
            member_list.layout = StoredLayout::from_entity(&stored.entity);
            state.set(id.partition(), member_list);
        }
        let mut tokens = PartitionState::clone(state.partition(PartitionId::tokens()));
        tokens.scopes = self.leaf_scopes()?;
        state.set(PartitionId::tokens(), tokens);
        state.set_indexes(self.index_catalog()?);
        Ok((mark, state))
    }

    fn leaf_scopes(&self) -> Result<Option<Arc<LeafScopes>>, StoreError> {
        let view = self.view()?;
        let from = row_format::entity_key(PartitionId::tokens(), &LeafScope::entity_id(""));
        let to = [&from[..], &[u8::MAX]].concat();
        let bounds = (Bound::Included(&from[..]), Bound::Excluded(&to[..]));
        let mut rows = view.range(Table::Entities, bounds, Order::Ascending)?;
        let mut scopes: Option<LeafScopes> = None;
        while let Some(row) = rows.next()? {
            let id = row_format::parse_entity_key(row.key)?;
            let stored = row_format::decode_entity(&row.value()?)?;
            if let Some(name) = LeafScope::name_in(&id) {
                scopes.get_or_insert_default().update(name, &stored.entity);
            }
        }
        Ok(scopes.map(Arc::new))
    }

    fn index_catalog(&self) -> Result<IndexCatalog, StoreError> {
        let view = self.view()?;
        let range = IndexCatalog::ROWS;
        let bounds = (range.start(), Bound::Excluded(range.to));
        let mut rows = view.range(range.table, bounds, Order::Ascending)?;
        let mut catalog = IndexCatalog::default();
        while let Some(row) = rows.next()? {
            catalog.insert(StoredIndex::decode(&row.value()?)?);
        }
        Ok(catalog)
    }

    /// Writes `rows`, the difference between the states `before` and `after`, and `mark`, in one
    /// durable transaction.
    pub(crate) fn apply(
        &self,
        rows: &Memtable,
        before: &State,
        after: &State,
        mark: &Mark,
    ) -> Result<(), StoreError> {
        let transaction = self.begin()?;
        let view = self.view()?;
        for table in Table::ALL {
            put_rows(&transaction, table, |packs| {
                if table != Table::Log {
                    return rows.newest(table, |key, value| {
                        if table == Table::Entities {
                            self.folders.insert(key);
                        }
                        Ok(packs.put(key, value)?)
                    });
                }
                let chunks = transaction.open_table(LOG_DELETIONS)?;
                let mut log = LogWriter::new(packs, chunks, &view);
                rows.newest(table, |key, value| log.put(key, value))?;
                log.finish()
            })?;
        }
        // An open view would keep the old pages in use.
        drop(view);
        StateWriter::new(&transaction)?.put_state(before, after, mark)?;
        Ok(transaction.commit()?)
    }

    /// Returns a view of the current rows. Readers get theirs from a snapshot.
    pub(crate) fn view(&self) -> Result<Arc<DataView>, StoreError> {
        let transaction = self.database.begin_read()?;
        let open_table = |table| transaction.open_table(table);
        let tables = Table::ALL
            .into_iter()
            .map(|table| open_table(definition(table)));
        Ok(Arc::new(DataView {
            tables: tables.collect::<Result<_, _>>()?,
            long_values: open_table(LONG_VALUES)?,
            log_deletions: open_table(LOG_DELETIONS)?,
            alarm: self.alarm.clone(),
            state_copies: STATE_TABLES
                .into_iter()
                .map(open_table)
                .collect::<Result<_, _>>()?,
            entity_cache: EntityCache::default(),
            folders: Arc::clone(&self.folders),
            pages: Weak::clone(&self.pages),
            has_entities: PartitionId::all().map(|_| Default::default()).collect(),
        }))
    }

    /// Compacts the file. Nobody may read it at the same time.
    pub(crate) fn compact(&mut self) -> Result<(), StoreError> {
        self.database.compact(CompactionMode::Balanced)?;
        Ok(())
    }

    /// Returns true if the file can still be written to. After an error, redb refuses writes until
    /// the file is reopened.
    pub(crate) fn is_good(&self) -> bool {
        !self.alarm.is_corrupted()
            && self
                .begin()
                .is_ok_and(|transaction| transaction.abort().is_ok())
    }

    /// Begins a durable write transaction. It also saves the state of the allocator, so that
    /// opening the file after a crash does not read all of it.
    fn begin(&self) -> Result<WriteTransaction, StoreError> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_quick_repair(true);
        Ok(transaction)
    }

    fn meta<T: DeserializeOwned>(&self, name: &str) -> Result<T, StoreError> {
        self.state_rows(&RowKind::Meta.key(&[]))?.meta(name)
    }

    fn state_rows(&self, prefix: &[u8]) -> Result<StateRows, StoreError> {
        let table = self.database.begin_read()?.open_table(STATE_TABLES[0])?;
        Ok(StateRows::read(&table, prefix)?)
    }
}

pub(super) const fn definition(table: Table) -> Definition {
    Definition::new(table.name())
}

/// Changes rows of a table. `change` passes them to the merger in the order of their keys.
fn put_rows<'txn>(
    transaction: &'txn WriteTransaction,
    table: Table,
    change: impl FnOnce(&mut Merger<'_, 'txn>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let open = |table| transaction.open_table(table);
    let mut rows = open(definition(table))?;
    let mut pieces = open(LONG_VALUES)?;
    let pieces = &mut pieces;
    let mut merger = Merger::new(&mut rows, LongValues { pieces, table });
    change(&mut merger)?;
    Ok(merger.finish()?)
}

fn put_meta<T: Serialize>(
    transaction: &WriteTransaction,
    key: &str,
    value: &T,
) -> Result<(), StoreError> {
    StateWriter::new(transaction)?.put_meta(key, value)
}
