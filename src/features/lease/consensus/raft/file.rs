//! `lease.redb`: what a node must remember about leases. It is not part of the store, of a bundle
//! or of a backup.
//!
//! It has the log of the voters, and the [`Record`] of this node. Every write is durable when it
//! returns.
//!
//! Invariant: a node votes only while it has its original log. If the inode of the file has
//! changed, the file is a copy, and the node gives up its seat. Otherwise two nodes could share one
//! vote, and elect two leaders. This does not detect every copy; `witness` detects more.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
    path::Path,
    sync::{Arc, PoisonError, RwLock},
};

use grapevine_platform::file_id;
use grapevine_store::integrity::{begin_write, checked, open_small_file, with_checksum};
use grapevine_util::codec::{self, CodecError};
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableHandle,
    WriteTransaction,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    membership::{
        bootstrap::NodeState,
        ensemble::{EnsembleId, VoterId},
    },
    network::messages::Migration,
};

const LOG: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("log_v2");
const META: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("meta_v2");
const INODE: &str = "inode";
const RECORD: &str = "record";
const FORMAT: u8 = 4;

/// The lease file cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LeaseFileError {
    /// The file failed.
    #[error("lease.redb: {0}")]
    File(#[from] Box<redb::Error>),
    /// A row cannot be read: the file is damaged or of another version.
    #[error("lease.redb has a row that cannot be read: {0}")]
    Row(#[from] CodecError),
    /// The node is stopping.
    #[error("lease.redb is closed")]
    Closed,
}

pub(super) fn file_error(error: impl Into<redb::Error>) -> LeaseFileError {
    LeaseFileError::File(Box::new(error.into()))
}

/// The durable state of a node besides the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) state: NodeState,
    /// The leases of former ensembles that the current ensemble has not taken over yet.
    pub(crate) migrations: Vec<Migration>,
}

impl Record {
    /// Returns the voter id and the ensemble of each pending migration.
    pub(crate) fn pending_migrations(&self) -> BTreeMap<VoterId, EnsembleId> {
        self.migrations
            .iter()
            .map(|migration| (migration.voter, migration.ensemble))
            .collect()
    }
}

/// The file, or `None` once it is closed. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LeaseFile(Arc<RwLock<Option<Database>>>);

impl LeaseFile {
    /// Opens the file at `path`, or creates it.
    pub(crate) fn open(path: &Path) -> Result<(Self, Record), LeaseFileError> {
        let database = open_small_file(path).map_err(file_error)?;
        let file = Self(Arc::new(RwLock::new(Some(database))));
        file.commit(|transaction| {
            // Opening a table creates it.
            transaction.open_table(LOG)?;
            transaction.open_table(META)?;
            Ok(())
        })?;
        let mut record: Record = file.read(RECORD)?.unwrap_or_default();
        let inode = file_id(path).map_err(file_error)?;
        if file.read(INODE)? != Some(inode) {
            if record.state.seat.take().is_some() {
                tracing::warn!(
                    "lease.redb is a copy, so this node gives up its vote on leases; to let it vote again, repeat `grapevine cluster voters set`"
                );
            }
            file.save(&record, true)?;
            file.write(INODE, &inode)?;
        }
        Ok((file, record))
    }

    /// Waits for a write in progress, and closes the file for all clones. Tasks of `openraft` keep
    /// theirs for a moment after its shutdown.
    pub(crate) fn close(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Writes `record`. With `clears_log`, deletes the log and the votes in the same step.
    pub(crate) fn save(&self, record: &Record, clears_log: bool) -> Result<(), LeaseFileError> {
        let row = encode_meta(RECORD, record)?;
        self.commit(|transaction| {
            let mut meta = transaction.open_table(META)?;
            if clears_log {
                transaction.open_table(LOG)?.retain(|_, _| false)?;
                meta.retain(|key, _| key == INODE)?;
            }
            meta.insert(RECORD, row.as_slice())?;
            Ok(())
        })
    }

    /// Reads the value `key`.
    pub(super) fn read<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, LeaseFileError> {
        let transaction = self.begin_read()?;
        let meta = transaction.open_table(META).map_err(file_error)?;
        let row = meta.get(key).map_err(file_error)?;
        row.map(|row| decode(META.name(), key.as_bytes(), row.value()))
            .transpose()
    }

    /// Writes the value `key`.
    pub(super) fn write(&self, key: &str, value: &impl Serialize) -> Result<(), LeaseFileError> {
        let row = encode_meta(key, value)?;
        self.commit(|transaction| {
            transaction.open_table(META)?.insert(key, row.as_slice())?;
            Ok(())
        })
    }

    /// Returns the entries of the log in `range`.
    pub(super) fn entries<T: DeserializeOwned>(
        &self,
        range: impl RangeBounds<u64>,
    ) -> Result<Vec<T>, LeaseFileError> {
        let transaction = self.begin_read()?;
        let log = transaction.open_table(LOG).map_err(file_error)?;
        let rows = log.range(bounds(&range)).map_err(file_error)?;
        rows.map(|row| {
            let (index, entry) = row.map_err(file_error)?;
            decode(LOG.name(), &index.value().to_be_bytes(), entry.value())
        })
        .collect()
    }

    /// Returns the last entry of the log.
    pub(super) fn last_entry<T: DeserializeOwned>(&self) -> Result<Option<T>, LeaseFileError> {
        let transaction = self.begin_read()?;
        let log = transaction.open_table(LOG).map_err(file_error)?;
        let last = log.last().map_err(file_error)?;
        last.map(|(index, entry)| decode(LOG.name(), &index.value().to_be_bytes(), entry.value()))
            .transpose()
    }

    /// Adds entries to the log, each with its index.
    pub(super) fn append(&self, entries: &[(u64, Vec<u8>)]) -> Result<(), LeaseFileError> {
        self.commit(|transaction| {
            let mut log = transaction.open_table(LOG)?;
            for (index, entry) in entries {
                let row = with_checksum(LOG.name(), &index.to_be_bytes(), entry);
                log.insert(index, row.as_slice())?;
            }
            Ok(())
        })
    }

    /// Deletes the entries in `range`, and stores `value` under `key` in the same step if it is
    /// given.
    pub(super) fn delete<T: Serialize>(
        &self,
        range: impl RangeBounds<u64>,
        with: Option<(&str, &T)>,
    ) -> Result<(), LeaseFileError> {
        let row = match with {
            Some((key, value)) => Some((key, encode_meta(key, value)?)),
            None => None,
        };
        self.commit(|transaction| {
            let mut log = transaction.open_table(LOG)?;
            log.retain_in(bounds(&range), |_, _| false)?;
            if let Some((key, row)) = row {
                transaction.open_table(META)?.insert(key, row.as_slice())?;
            }
            Ok(())
        })
    }

    /// Encodes an entry of the log.
    pub(super) fn encode(entry: &impl Serialize) -> Result<Vec<u8>, LeaseFileError> {
        Ok(codec::encode_versioned(FORMAT, entry)?)
    }

    fn begin_read(&self) -> Result<ReadTransaction, LeaseFileError> {
        self.with_database(|database| Ok(database.begin_read()?))
    }

    /// Runs `change` in a transaction, and commits it.
    fn commit(
        &self,
        change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
    ) -> Result<(), LeaseFileError> {
        self.with_database(|database| {
            let transaction = begin_write(database)?;
            change(&transaction)?;
            Ok(transaction.commit()?)
        })
    }

    fn with_database<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, LeaseFileError> {
        let database = self.0.read().unwrap_or_else(PoisonError::into_inner);
        work(database.as_ref().ok_or(LeaseFileError::Closed)?).map_err(file_error)
    }
}

fn encode_meta(key: &str, value: &impl Serialize) -> Result<Vec<u8>, LeaseFileError> {
    let encoded = LeaseFile::encode(value)?;
    Ok(with_checksum(META.name(), key.as_bytes(), &encoded))
}

fn decode<T: DeserializeOwned>(table: &str, key: &[u8], row: &[u8]) -> Result<T, LeaseFileError> {
    let encoded = checked(table, key, row).map_err(file_error)?;
    Ok(codec::decode_versioned(FORMAT, encoded)?)
}

fn bounds(range: &impl RangeBounds<u64>) -> (Bound<u64>, Bound<u64>) {
    (range.start_bound().cloned(), range.end_bound().cloned())
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use uuid::Uuid;

    use super::*;
    use crate::membership::bootstrap::Seat;

    #[test]
    fn a_copy_of_the_file_gives_up_its_vote() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("one");
        let copy = directory.path().join("two");
        let (file, mut record) = LeaseFile::open(&path).expect("a new file");
        let seat = Seat {
            ensemble: EnsembleId {
                epoch: 0,
                uuid: Reverse(Uuid::nil()),
            },
            id: Uuid::nil(),
            since: 0,
        };
        record.state.seat = Some(seat);
        file.save(&record, true).expect("it is written");
        file.write("vote", &7_u64).expect("it is written");
        drop(file);
        std::fs::copy(&path, &copy).expect("the file can be copied");
        let reopened = |path| {
            let (file, record) = LeaseFile::open(path).expect("the file opens");
            let vote = file.read::<u64>("vote").expect("it can be read");
            (record.state.seat, vote)
        };
        assert_eq!(reopened(&path), (Some(seat), Some(7)));
        assert_eq!(reopened(&copy), (None, None));
    }

    #[test]
    fn a_clone_neither_writes_to_a_closed_file_nor_keeps_it_open() -> Result<(), LeaseFileError> {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("lease.redb");
        let (file, _) = LeaseFile::open(&path)?;
        let in_a_task = file.clone();
        in_a_task.write("vote", &7_u64)?;
        file.close();
        let late = in_a_task.write("vote", &8_u64);
        assert!(matches!(late, Err(LeaseFileError::Closed)), "{late:?}");
        assert_eq!(LeaseFile::open(&path)?.0.read("vote")?, Some(7_u64));
        Ok(())
    }
}
