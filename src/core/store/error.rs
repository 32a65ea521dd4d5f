//! The errors of the store.

use std::{io::ErrorKind, path::PathBuf};

use grapevine_model::{Condition, EntityId};
use grapevine_util::codec::CodecError;

/// The reason why the store could not do what was asked. Unless a variant says otherwise, no state
/// changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A row cannot be read: the file is damaged or of another version.
    #[error("a row of table {table} cannot be read: {source}")]
    Row {
        /// The name of the table that has the row, for the error message.
        table: &'static str,
        /// The decoding error.
        source: CodecError,
    },
    /// `data.redb` has bytes that are not as they were written. The store rebuilds the file.
    #[error("data.redb is damaged ({0}); the node repairs it")]
    Corrupted(String),
    /// The disk has damaged these entities, and no peer has sent them again yet.
    #[error(
        "the disk of this node has damaged {}; use another node until a peer has sent a copy. \
         If `grapevine cluster status` says that none has one, run `grapevine salvage`",
        list_names(.0)
    )]
    Damaged(Vec<EntityId>),
    /// `data.redb` is damaged, and the store cannot tell what it has lost. It serves nothing.
    #[error(
        "data.redb is damaged ({0}), and this node cannot tell what it has lost; replace the node, \
         restore a backup, or run `grapevine salvage`"
    )]
    Unrepairable(String),
    /// `data.redb` is so damaged that redb cannot open it. A salvage cannot read it either.
    #[error(
        "data.redb is damaged and cannot be opened ({0}); keep this directory, and replace the \
         node or restore a backup into an empty directory"
    )]
    Unreadable(String),
    /// A value cannot be encoded.
    #[error("{0}")]
    Codec(#[from] CodecError),
    /// The key of a row does not have the format of its table.
    #[error("a key in table {0} has the wrong format")]
    Key(&'static str),
    /// The store is closing or has failed. It is unknown whether a write in progress is stored.
    #[error("the store is closed")]
    Closed,
    /// The rows are on another node, and could not be read from there.
    #[error("{0}")]
    Remote(Box<dyn std::error::Error + Send + Sync>),
    /// This node does not have the whole partition, so it neither reads nor writes it.
    #[error("this node has no copy of partition {0}")]
    NotReplica(grapevine_model::PartitionId),
    /// The writer's queue stayed full for too long. The write did not happen.
    #[error("too many writes are waiting for the storage; try again later")]
    Overloaded,
    /// The write adds values to an entity that is larger than the limit, or becomes so.
    #[error(
        "{entity} would have {bytes} bytes, but the limit is {limit}; shorten or delete values first"
    )]
    EntityTooLarge {
        /// The collection and the key of the entity that the refused write was for.
        entity: Box<grapevine_model::EntityId>,
        /// The number of bytes that its row would have.
        bytes: usize,
        /// The maximum number of bytes that a row may have.
        limit: usize,
    },
    /// The write adds a deadline to an entity with an index that has too many. No state changed.
    #[error("the values of {0} would expire at too many different times; set its lifetime again")]
    TooManyDeadlines(Box<grapevine_model::EntityId>),
    /// This node is a leaf whose scope does not let it write the entity. No state changed.
    #[error("{0} is outside the prefixes that this leaf may write")]
    OutOfScope(Box<grapevine_model::EntityId>),
    /// The replica has written 2^64 - 1 times to one partition, or the clock is exhausted.
    #[error("this incarnation of the node cannot make more writes")]
    Exhausted,
    /// Another process, or another store in this process, has the directory open.
    #[error("{} is in use by another process", directory.display())]
    InUse {
        /// The data directory.
        directory: PathBuf,
    },
    /// The data directory cannot be created or read.
    #[error("the data directory {} cannot be used: {source}", directory.display())]
    Directory {
        /// The data directory.
        directory: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// One of the two files is missing, and the other one holds data.
    #[error(
        "{missing} is missing, but {present} holds data; restore the missing file or the whole directory"
    )]
    FileMissing {
        /// The missing file.
        missing: &'static str,
        /// The file that exists.
        present: &'static str,
    },
    /// The two files belong to different stores.
    #[error("wal.log belongs to store {wal}, but data.redb belongs to store {data}")]
    ForeignFile {
        /// The store id in `wal.log`.
        wal: uuid::Uuid,
        /// The store id in `data.redb`.
        data: uuid::Uuid,
    },
    /// A commit that follows `data.redb` is missing in the write-ahead log or cannot be read, but a
    /// later one can.
    #[error(
        "commit {expected} cannot be read from wal.log, but commit {found} can: the file is damaged at byte {offset}, \
         or it was copied at another time than data.redb; replace the node, or run `grapevine salvage`"
    )]
    WalGap {
        /// The number of the missing commit.
        expected: u64,
        /// The number of the next commit that can be read.
        found: u64,
        /// The position in the file where the missing commit should be.
        offset: usize,
    },
    /// The header of the write-ahead log cannot be read.
    #[error("wal.log is damaged at byte 0: its header cannot be read; run `grapevine salvage`")]
    WalHeader,
    /// The commits of the write-ahead log were not written on top of the state in `data.redb`. The
    /// files are copies of different moments, and the store went on separately from each.
    #[error(
        "commit {commit} of the write-ahead log does not follow from data.redb: the files were copied at different times"
    )]
    Diverged {
        /// The first commit that does not follow.
        commit: u64,
    },
    /// This data directory has a format that this version no longer reads.
    #[error(
        "{} was written by an older version of Grapevine, and was not changed. To move the data, \
         start the old program and run its `dump`; then start this program with an empty \
         directory and run its `load`",
        .0.display()
    )]
    OlderVersion(PathBuf),
    /// This data directory has a format that this version does not know.
    #[error(
        "{} was written by a newer version of Grapevine, and was not changed; start that version, \
         or restore a backup that this version made",
        .0.display()
    )]
    NewerVersion(PathBuf),
    /// A file has a table that this version does not know.
    #[error("{file} has the table {table}, which this version does not know")]
    UnknownTable {
        /// The name of the file within the data directory, such as `data.redb`.
        file: &'static str,
        /// The name of the first unknown table. The file may have more of them.
        table: String,
    },
    /// The storage returned an error. The store reopens its files without help.
    #[error("the storage failed: {0}")]
    Storage(Box<redb::Error>),
    /// A commit failed. It is unknown whether its writes are stored.
    #[error("the commit failed: {0}")]
    Commit(String),
    /// The storage is full: the disk is full, a quota is reached, or a file may not grow. It is
    /// unknown whether a write in progress is stored. The store accepts writes again as soon as
    /// there is space.
    #[error("the storage is full: {0}")]
    NoSpace(String),
    /// The storage failed and is not open again yet. Reads still work where possible.
    #[error("the storage failed and could not be reopened: {0}")]
    Failed(String),
    /// A peer repeatedly claims writes of this incarnation that the incarnation did not make.
    #[error("a peer claims writes of this node that it did not make")]
    Overclaim,
    /// The same dot names writes to two entities. A correct replica never does that.
    #[error("the write {dot:?} cannot belong to both {} and {}", entities[0], entities[1])]
    TwoEntities {
        /// The replica and the `seq` that both writes claim.
        dot: grapevine_crdt::raw::Dot,
        /// The entity that the stored data gives for the dot, and the one that the peer gives.
        entities: Box<[grapevine_model::EntityId; 2]>,
    },
    /// A rejoin came without dots and times for the cells that must be rewritten.
    #[error("the rejoin has no dots for the cells that it rewrites")]
    NotIssued,
    /// The sender of a delta has garbage-collected writes that this node has never received. No
    /// state changed.
    #[error("partition {partition} is behind the GC frontier of the peer that sent the delta")]
    BelowFrontier {
        /// The number of the partition that the delta was for, from 0 to 255.
        partition: u8,
    },
    /// The closure that decides a write panicked.
    #[error("the edit panicked")]
    Panicked,
    /// A thread of the store cannot be started.
    #[error("a thread of the store cannot be started: {0}")]
    Thread(std::io::Error),
}

impl StoreError {
    /// Converts any error of redb.
    pub(super) fn storage(error: impl Into<redb::Error>) -> Self {
        match error.into() {
            redb::Error::DatabaseClosed => Self::Closed,
            redb::Error::Io(error) if is_no_space(&error) => Self::NoSpace(error.to_string()),
            redb::Error::Corrupted(reason) => Self::Corrupted(reason),
            redb::Error::Io(error)
                if matches!(
                    error.kind(),
                    ErrorKind::UnexpectedEof | ErrorKind::InvalidData
                ) =>
            {
                Self::Corrupted(error.to_string())
            }
            error @ (redb::Error::TableDoesNotExist(_)
            | redb::Error::TableTypeMismatch { .. }
            | redb::Error::TypeDefinitionChanged { .. }) => Self::Corrupted(error.to_string()),
            error => Self::Storage(Box::new(error)),
        }
    }

    /// Says that a rebuild cannot remove this damage. Other errors stay as they are.
    pub(super) fn into_unrepairable(self) -> Self {
        match self {
            Self::Corrupted(reason) => Self::Unrepairable(reason),
            Self::Row { .. } | Self::Key(_) => Self::Unrepairable(self.to_string()),
            other => other,
        }
    }
}

/// Maximum number of entities that an error names.
const MAX_NAMES: usize = 100;

fn list_names(ids: &[EntityId]) -> String {
    let names: Vec<String> = ids
        .iter()
        .take(MAX_NAMES)
        .map(EntityId::to_string)
        .collect();
    match ids.len() - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// An error of redb, which `?` converts to a [`StoreError`].
trait RedbError: Into<redb::Error> {}

impl RedbError for redb::CommitError {}
impl RedbError for redb::CompactionError {}
impl RedbError for redb::StorageError {}
impl RedbError for redb::TableError {}
impl RedbError for redb::TransactionError {}

impl<E: RedbError> From<E> for StoreError {
    fn from(error: E) -> Self {
        Self::storage(error)
    }
}

/// Returns true if the operating system reports a full disk, a reached quota, or a file size limit.
#[must_use]
pub fn is_no_space(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge
    )
}

/// The reason for a storage failure, in a form that can be cloned for several callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    no_space: bool,
    reason: String,
}

impl Fault {
    /// A failure that is not an error of the storage.
    pub(super) fn new(reason: &str) -> Self {
        Self {
            no_space: false,
            reason: reason.to_owned(),
        }
    }

    /// Returns true if the failure ends as soon as there is space.
    pub(super) const fn is_no_space(&self) -> bool {
        self.no_space
    }

    pub(super) const fn condition(&self) -> Condition {
        if self.no_space {
            Condition::DiskFull
        } else {
            Condition::DiskFailed
        }
    }

    /// Returns the error for writes whose commit failed.
    pub(super) fn to_commit_error(&self) -> StoreError {
        self.to_error(StoreError::Commit)
    }

    /// Returns the error for writes that arrive while the failure lasts.
    pub(super) fn to_failed_error(&self) -> StoreError {
        self.to_error(StoreError::Failed)
    }

    fn to_error(&self, other: impl FnOnce(String) -> StoreError) -> StoreError {
        let reason = self.reason.clone();
        if self.no_space {
            StoreError::NoSpace(reason)
        } else {
            other(reason)
        }
    }
}

impl From<&StoreError> for Fault {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::NoSpace(reason) => Self {
                no_space: true,
                reason: reason.clone(),
            },
            StoreError::Directory { source, .. } => Self {
                no_space: is_no_space(source),
                reason: error.to_string(),
            },
            other => Self::new(&other.to_string()),
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.to_failed_error().fmt(f)
    }
}

/// The reason why a local write did not happen. No state changed, except as [`StoreError::Closed`]
/// and [`StoreError::Commit`] say.
#[derive(Debug, thiserror::Error)]
pub enum WriteError<E> {
    /// The closure that decides the write rejected it.
    #[error("{0}")]
    Rejected(E),
    /// The store failed.
    #[error("{0}")]
    Store(#[from] StoreError),
}
