//! `lease.redb`: what a node must remember about leases. It is not part of the store, of a bundle
//! or of a backup.
//!
//! It has the log of the voters, the id under which this node votes, and the group to which it has
//! agreed. Every write is durable when it returns.
//!
//! Invariant: a copy of the file gives up its vote. Two nodes with one vote could elect two
//! leaders, and an old copy has forgotten for whom it voted. A copy is recognized by its inode.

use std::{ops::RangeBounds, path::Path, sync::Arc};

use grapevine_util::codec::{self, CodecError};
use redb::{Database, ReadableDatabase, TableDefinition};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::group::VoterId;

const LOG: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("log_v1");
const META: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("meta_v1");
const VOTER: &str = "voter";
/// The key of the group to which this node has agreed.
pub(super) const GROUP: &str = "group";
const FORMAT: u8 = 2;
const CACHE_BYTES: usize = 4 * 1_024 * 1_024;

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

fn failed(error: impl Into<redb::Error>) -> LeaseFileError {
    LeaseFileError::File(Box::new(error.into()))
}

/// The open file. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LeaseFile(Arc<Database>);

impl LeaseFile {
    /// Opens the file at `path`, or creates it. Returns it with the id under which this node votes.
    pub(crate) fn open(path: &Path) -> Result<(Self, VoterId), LeaseFileError> {
        let mut options = Database::builder();
        options.set_cache_size(CACHE_BYTES);
        let file = Self(Arc::new(options.create(path).map_err(failed)?));
        let writing = file.0.begin_write().map_err(failed)?;
        writing.open_table(LOG).map_err(failed)?;
        writing.open_table(META).map_err(failed)?;
        writing.commit().map_err(failed)?;
        let inode = inode(path);
        if let Some((voter, known)) = file.read::<(VoterId, u64)>(VOTER)? {
            if known == inode {
                return Ok((file, voter));
            }
            tracing::warn!(
                "lease.redb is a copy, so this node gives up its vote on leases; to let it vote again, repeat `grapevine cluster voters set`"
            );
        }
        let voter = Uuid::now_v7();
        file.forget_votes(VOTER, &(voter, inode))?;
        Ok((file, voter))
    }

    /// Deletes the log and the votes, and writes the value `key` in the same step. The id of the
    /// voter and its group stay.
    pub(super) fn forget_votes(
        &self,
        key: &str,
        value: &impl Serialize,
    ) -> Result<(), LeaseFileError> {
        let row = codec::encode_versioned(FORMAT, value)?;
        let writing = self.0.begin_write().map_err(failed)?;
        {
            let mut log = writing.open_table(LOG).map_err(failed)?;
            log.retain(|_, _| false).map_err(failed)?;
            let mut meta = writing.open_table(META).map_err(failed)?;
            meta.retain(|key, _| [VOTER, GROUP].contains(&key))
                .map_err(failed)?;
            meta.insert(key, row.as_slice()).map_err(failed)?;
        }
        writing.commit().map_err(failed)
    }

    /// Reads the value `key`.
    pub(super) fn read<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, LeaseFileError> {
        let reading = self.0.begin_read().map_err(failed)?;
        let meta = reading.open_table(META).map_err(failed)?;
        let row = meta.get(key).map_err(failed)?;
        let value = row.map(|row| codec::decode_versioned(FORMAT, row.value()));
        Ok(value.transpose()?)
    }

    /// Writes the value `key`.
    pub(super) fn write(&self, key: &str, value: &impl Serialize) -> Result<(), LeaseFileError> {
        let row = codec::encode_versioned(FORMAT, value)?;
        let writing = self.0.begin_write().map_err(failed)?;
        {
            let mut meta = writing.open_table(META).map_err(failed)?;
            meta.insert(key, row.as_slice()).map_err(failed)?;
        }
        writing.commit().map_err(failed)
    }

    /// Returns the entries of the log in `range`.
    pub(super) fn entries<T: DeserializeOwned>(
        &self,
        range: impl RangeBounds<u64>,
    ) -> Result<Vec<T>, LeaseFileError> {
        let reading = self.0.begin_read().map_err(failed)?;
        let log = reading.open_table(LOG).map_err(failed)?;
        let rows = log.range::<u64>(range).map_err(failed)?;
        rows.map(|row| {
            let (_, entry) = row.map_err(failed)?;
            Ok(codec::decode_versioned(FORMAT, entry.value())?)
        })
        .collect()
    }

    /// Returns the last entry of the log.
    pub(super) fn last_entry<T: DeserializeOwned>(&self) -> Result<Option<T>, LeaseFileError> {
        use redb::ReadableTable as _;
        let reading = self.0.begin_read().map_err(failed)?;
        let log = reading.open_table(LOG).map_err(failed)?;
        let last = log.last().map_err(failed)?;
        let last = last.map(|(_, entry)| codec::decode_versioned(FORMAT, entry.value()));
        Ok(last.transpose()?)
    }

    /// Adds entries to the log, each with its index.
    pub(super) fn append(&self, entries: &[(u64, Vec<u8>)]) -> Result<(), LeaseFileError> {
        let writing = self.0.begin_write().map_err(failed)?;
        {
            let mut log = writing.open_table(LOG).map_err(failed)?;
            for (index, entry) in entries {
                log.insert(index, entry.as_slice()).map_err(failed)?;
            }
        }
        writing.commit().map_err(failed)
    }

    /// Deletes the entries in `range`, and stores `value` under `key` in the same step if it is
    /// given.
    pub(super) fn delete<T: Serialize>(
        &self,
        range: impl RangeBounds<u64>,
        with: Option<(&str, &T)>,
    ) -> Result<(), LeaseFileError> {
        let writing = self.0.begin_write().map_err(failed)?;
        {
            let mut log = writing.open_table(LOG).map_err(failed)?;
            log.retain_in::<u64, _>(range, |_, _| false)
                .map_err(failed)?;
            if let Some((key, value)) = with {
                let row = codec::encode_versioned(FORMAT, value)?;
                let mut meta = writing.open_table(META).map_err(failed)?;
                meta.insert(key, row.as_slice()).map_err(failed)?;
            }
        }
        writing.commit().map_err(failed)
    }

    /// Encodes an entry of the log.
    pub(super) fn encode(entry: &impl Serialize) -> Result<Vec<u8>, LeaseFileError> {
        Ok(codec::encode_versioned(FORMAT, entry)?)
    }
}

/// Returns the number by which the file system knows the file.
#[cfg(unix)]
fn inode(path: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    std::fs::metadata(path).map_or(0, |about| about.ino())
}

/// On this system, a copy is not recognized.
#[cfg(not(unix))]
fn inode(_path: &Path) -> u64 {
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(unix)]
    fn a_copy_of_the_file_gives_up_its_vote() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (path, copy) = (directory.path().join("one"), directory.path().join("two"));
        let (file, voter) = LeaseFile::open(&path).expect("a new file");
        file.write("vote", &7_u64).expect("it is written");
        file.write(GROUP, &1_u64).expect("it is written");
        drop(file);
        let (file, again) = LeaseFile::open(&path).expect("the file opens again");
        assert_eq!(again, voter);
        assert_eq!(
            file.read::<u64>("vote").expect("it can be read"),
            Some(7_u64)
        );
        drop(file);
        std::fs::copy(&path, &copy).expect("the file can be copied");
        let (file, other) = LeaseFile::open(&copy).expect("the copy opens");
        assert_ne!(other, voter);
        assert_eq!(file.read::<u64>("vote").expect("it can be read"), None);
        assert_eq!(file.read::<u64>(GROUP).expect("it can be read"), Some(1));
    }
}
