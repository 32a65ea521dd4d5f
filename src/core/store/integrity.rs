//! Notices bytes that a disk has changed in a redb file (invariant 35).
//!
//! redb has checksums, but it compares them only on request, and for the whole file. So each value
//! ends with a checksum of our own: the CRC-32 of the table's name, the key and the value.

use std::{
    io::{self, ErrorKind},
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

use redb::{Database, DatabaseError, StorageError, WriteTransaction, backends::FileBackend};

use crate::files::disk::{DataOptions, open_file};

/// The number of bytes that a checksum adds to a value.
pub(crate) const CHECKSUM_BYTES: usize = 4;

/// The cache of a file that [`open_small_file`] opens.
const SMALL_CACHE_BYTES: usize = 4 * 1_024 * 1_024;

/// Returns `value` with its checksum, as it is stored under `key` in `table`.
#[must_use]
pub fn with_checksum(table: &str, key: &[u8], value: &[u8]) -> Vec<u8> {
    [value, &checksum(table, key, value)].concat()
}

/// Returns the value in `stored`, without its checksum.
///
/// # Errors
///
/// [`StorageError::Corrupted`] if the key or the value is not as it was written.
pub fn checked<'a>(table: &str, key: &[u8], stored: &'a [u8]) -> Result<&'a [u8], StorageError> {
    match stored.split_last_chunk() {
        Some((value, expected)) if checksum(table, key, value) == *expected => Ok(value),
        Some(_) | None => Err(corrupted(table, "a wrong checksum")),
    }
}

fn checksum(table: &str, key: &[u8], value: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(table.as_bytes());
    // The length tells where the key ends and the value begins.
    hasher.update(&(key.len() as u64).to_be_bytes());
    hasher.update(key);
    hasher.update(value);
    hasher.finalize().to_le_bytes()
}

pub(crate) fn corrupted(table: &str, defect: &str) -> StorageError {
    StorageError::Corrupted(format!("the table {table} has {defect}"))
}

/// Runs `operation`, and turns a panic into an error. redb trusts the structure of its pages, so it
/// can panic on a damaged one.
///
/// # Errors
///
/// The error of `operation`, or [`StorageError::Corrupted`].
pub fn catch_corruption<T, E: From<StorageError>>(
    operation: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(operation))
        .unwrap_or_else(|_| Err(StorageError::Corrupted("a page cannot be read".into()).into()))
}

/// Opens or creates a redb file, and lets redb check all of it. Write to it only with
/// [`begin_write`].
///
/// # Errors
///
/// [`redb::Error::Corrupted`] if the file is damaged, and the errors of the file system.
pub fn open_small_file(path: &Path) -> Result<Database, redb::Error> {
    open_checked(path, DataOptions::writable(SMALL_CACHE_BYTES))
}

/// Checks a file that exists as [`open_small_file`] does, but changes no byte of it.
///
/// # Errors
///
/// Those of [`open_small_file`].
pub fn check_small_file(path: &Path) -> Result<(), redb::Error> {
    let options = DataOptions {
        is_read_only: true,
        ..DataOptions::writable(SMALL_CACHE_BYTES)
    };
    open_checked(path, options).map(drop)
}

fn open_checked(path: &Path, options: DataOptions) -> Result<Database, redb::Error> {
    const ADVICE: &str = "its header is damaged; to start without this file, move it out of the \
        data directory";
    catch_corruption(|| {
        let mut database = match options.open(FileBackend::new(open_file(path)?)) {
            Err(DatabaseError::Storage(StorageError::Io(error)))
                if error.kind() == ErrorKind::InvalidData =>
            {
                return Err(io::Error::new(ErrorKind::InvalidData, ADVICE).into());
            }
            database => database?,
        };
        database.check_integrity()?;
        Ok(database)
    })
}

/// Begins a transaction that commits in two phases. Otherwise redb would take damage in the last
/// commit for an interrupted write, and would silently undo that commit.
///
/// # Errors
///
/// An earlier error of the file.
pub fn begin_write(database: &Database) -> Result<WriteTransaction, redb::TransactionError> {
    let mut transaction = database.begin_write()?;
    transaction.set_two_phase_commit(true);
    Ok(transaction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_accepted_only_unchanged_and_under_its_own_key() {
        let stored = with_checksum("table", b"key", b"value");
        assert_eq!(checked("table", b"key", &stored).ok(), Some(&b"value"[..]));
        assert!(checked("other", b"key", &stored).is_err());
        assert!(checked("table", b"kez", &stored).is_err());
        assert!(checked("table", b"keyv", &stored[1..]).is_err());
        for bit in 0..stored.len() * 8 {
            let mut damaged = stored.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(checked("table", b"key", &damaged).is_err(), "bit {bit}");
        }
    }
}
