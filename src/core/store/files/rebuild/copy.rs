//! Writes the new file of a rebuild, and puts it in the place of the old one.

use std::{
    fs::{self, File},
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
};

use grapevine_model::{KeyCounts, PartitionId, PartitionSet, PartitionState, StoreHooks};
use grapevine_platform::{allocated_bytes, disk_space, sync_directory};
use redb::Database;
use uuid::Uuid;

use super::source::{Item, Source};
use crate::{
    Snapshot, State, StoreError, StoreOptions, WriteBatch,
    files::{
        data::{
            Data, Mark,
            state_table::{IDENTITY, RENEWED_ID},
        },
        disk::{DATA, DataOptions, Disk, FileSystem},
        memtable::Memtable,
    },
    integrity::catch_corruption,
    maintenance::alarm::Alarm,
};

/// The name of the new file until it is complete.
const NEW_FILE: &str = "data.rebuild";

/// One transaction writes about this many bytes of entities.
const BATCH_BYTES: usize = 16 * 1024 * 1024;

/// The approximate memory of a decoded field, besides its value.
const FIELD_BYTES: usize = 256;

/// The losses that a rebuild accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Losses {
    /// Only entities that it can name, so that the node can fetch them again.
    Known,
    /// All. Only an operator decides that.
    Any,
}

/// Rebuilds the `data.redb` of one store.
#[derive(Clone, Debug)]
pub(crate) struct Rebuild {
    pub(crate) options: StoreOptions,
    pub(crate) alarm: Arc<Alarm>,
}

impl Rebuild {
    /// Makes the next opening of the file rebuild it.
    pub(crate) fn request(&self) -> Result<(), StoreError> {
        File::create(self.new_file())
            .map(drop)
            .map_err(StoreError::storage)
    }

    /// Returns true if a rebuild was requested, or has not come to its end.
    pub(crate) fn is_pending(&self) -> bool {
        self.new_file().exists()
    }

    /// Replaces the file of `database`. That handle goes on to read the old file.
    ///
    /// Returns the partitions that have lost unknown entities, or [`StoreError::Unrepairable`] if
    /// `losses` does not allow that.
    pub(crate) fn run(
        &self,
        database: &Database,
        losses: Losses,
    ) -> Result<PartitionSet, StoreError> {
        self.request()?;
        self.check_space()?;
        tracing::warn!("rebuilding data.redb");
        let incomplete = catch_corruption(|| self.copy(database, losses)).or_else(|error| {
            // This gives the space of the unfinished file free.
            self.request()?;
            Err(error.into_unrepairable())
        })?;
        let directory = &self.options.directory;
        fs::rename(self.new_file(), directory.join(DATA))
            .and_then(|()| sync_directory(directory))
            .map_err(StoreError::storage)?;
        tracing::info!("rebuilt data.redb");
        Ok(incomplete)
    }

    fn copy(&self, database: &Database, losses: Losses) -> Result<PartitionSet, StoreError> {
        let source = Source::open(database)?;
        let file = FileSystem::default().open_data(
            &self.new_file(),
            DataOptions::writable(self.options.cache_bytes),
        );
        let mut target = Target::new(
            file.map_err(StoreError::storage)?,
            &source,
            self.options.hooks,
        )?;
        let mut incomplete = PartitionSet::EMPTY;
        source.read(&mut |partition, item| {
            if matches!(item, Item::UnknownLoss) {
                incomplete.insert(partition);
            }
            target.push(partition, item)
        })?;
        if let Some(partition) = incomplete.iter().next()
            && losses == Losses::Known
        {
            let reason = format!("partition {partition} has lost unknown rows");
            return Err(StoreError::Corrupted(reason));
        }
        target.flush()?;
        self.alarm.corruptions.fetch_add(1, Ordering::Relaxed);
        Ok(incomplete)
    }

    /// Refuses a rebuild that would fill the disk.
    fn check_space(&self) -> Result<(), StoreError> {
        let directory = &self.options.directory;
        let file = directory
            .join(DATA)
            .metadata()
            .map_err(StoreError::storage)?;
        let needed = allocated_bytes(&file);
        if disk_space(directory).is_ok_and(|(free, _)| free < needed) {
            return Err(StoreError::NoSpace(format!(
                "the rebuild of data.redb needs {needed} free bytes"
            )));
        }
        Ok(())
    }

    fn new_file(&self) -> PathBuf {
        self.options.directory.join(NEW_FILE)
    }
}

/// The new file, and the items that wait for its next transaction.
struct Target {
    data: Data,
    hooks: &'static StoreHooks,
    mark: Mark,
    state: State,
    items: Vec<(PartitionId, Item)>,
    bytes: usize,
}

impl Target {
    /// Writes the state of `source`, without the sums that follow from the entities.
    fn new(
        database: Database,
        source: &Source,
        hooks: &'static StoreHooks,
    ) -> Result<Self, StoreError> {
        let store_id = Uuid::from_bytes(source.identity.store_id);
        let data = Data::new(database, store_id, Arc::new(Alarm::new(|| ())), hooks)?;
        data.set_meta(IDENTITY, &source.identity)?;
        if let Some(id) = &source.renewed_id {
            data.set_meta(RENEWED_ID, id)?;
        }
        let mut state = source.state.clone();
        for (id, partition) in source.state.partitions() {
            let empty = PartitionState {
                digest: 0,
                unclaimed: 0,
                unclaimed_hash: 0,
                garbage: 0,
                remembered: 0,
                remembered_bytes: 0,
                keys: KeyCounts::default(),
                ..PartitionState::clone(partition)
            };
            state.set(id, empty);
        }
        data.apply(
            &Memtable::default(),
            &State::default(),
            &state,
            &source.mark,
        )?;
        Ok(Self {
            data,
            hooks,
            mark: source.mark,
            state,
            items: Vec::new(),
            bytes: 0,
        })
    }

    fn push(&mut self, partition: PartitionId, item: Item) -> Result<(), StoreError> {
        self.bytes += match &item {
            Item::Entity(_, entity) => entity.value_bytes() + FIELD_BYTES * entity.field_count(),
            Item::History(rows) => rows.iter().map(|(_, row)| row.len()).sum(),
            Item::Lost(_) | Item::UnknownLoss => 0,
        };
        self.items.push((partition, item));
        if self.bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        let snapshot = Snapshot::from_file(self.data.view()?, State::default(), self.mark.number);
        let mut batch = WriteBatch::new(&snapshot, self.state.clone(), self.hooks);
        for (partition, item) in self.items.drain(..) {
            match item {
                Item::Entity(id, entity) => batch.copy_entity(&id, &entity)?,
                Item::History(rows) => batch.copy_history(rows),
                Item::Lost(lost) => {
                    for id in lost.keys() {
                        tracing::error!("{id} is damaged; this node fetches it from a peer");
                    }
                    batch.mark_damaged(partition, lost);
                }
                Item::UnknownLoss => {}
            }
        }
        let (_, changes) = batch.finish(self.mark.number);
        let rows = Memtable::default();
        rows.put(changes.rows, self.mark.number);
        self.data
            .apply(&rows, &self.state, &changes.state, &self.mark)?;
        self.state = changes.state;
        self.bytes = 0;
        Ok(())
    }
}
