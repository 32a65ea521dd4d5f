//! The log of the voters, in the lease file.

use std::{fmt::Debug, ops::RangeBounds};

use openraft::{
    AnyError, Entry, ErrorSubject, ErrorVerb, LogId, LogState, OptionalSend, RaftLogReader,
    StorageError, StorageIOError, Vote,
    storage::{LogFlushed, RaftLogStorage},
};
use tokio::task::spawn_blocking;

use super::{LeaseFile, LeaseFileError, Types};
use crate::group::VoterId;

const VOTE: &str = "vote";
const PURGED: &str = "purged";

/// The log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Log(pub(crate) LeaseFile);

/// Converts an error for `openraft`, which then stops this voter.
pub(super) fn storage_error(error: &LeaseFileError) -> StorageError<VoterId> {
    tracing::error!(%error, "this node stops voting on leases");
    let source = AnyError::new(error);
    StorageIOError::new(ErrorSubject::Store, ErrorVerb::Write, source).into()
}

/// Runs `work` on a thread for blocking work, because it waits for the disk.
#[allow(
    clippy::result_large_err,
    reason = "it is the error that openraft takes"
)]
pub(super) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LeaseFileError> + Send + 'static,
) -> Result<T, StorageError<VoterId>> {
    let done = spawn_blocking(work).await;
    let done = done.unwrap_or(Err(LeaseFileError::Closed));
    done.map_err(|error| storage_error(&error))
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry<Types>>, StorageError<VoterId>> {
        self.0.entries(range).map_err(|error| storage_error(&error))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError<VoterId>> {
        let file = self.0.clone();
        on_disk(move || {
            let last_purged_log_id = file.read::<LogId<VoterId>>(PURGED)?;
            let last = file.last_entry::<Entry<Types>>()?;
            Ok(LogState {
                last_purged_log_id,
                last_log_id: last.map(|entry| entry.log_id).or(last_purged_log_id),
            })
        })
        .await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<VoterId>) -> Result<(), StorageError<VoterId>> {
        let (file, vote) = (self.0.clone(), *vote);
        on_disk(move || file.write(VOTE, &vote)).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<VoterId>>, StorageError<VoterId>> {
        let file = self.0.clone();
        on_disk(move || file.read(VOTE)).await
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<Types>,
    ) -> Result<(), StorageError<VoterId>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encoded = entries
            .into_iter()
            .map(|entry| Ok((entry.log_id.index, LeaseFile::encode(&entry)?)));
        let encoded: Result<Vec<_>, LeaseFileError> = encoded.collect();
        let encoded = encoded.map_err(|error| storage_error(&error))?;
        let file = self.0.clone();
        on_disk(move || file.append(&encoded)).await?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, log_id: LogId<VoterId>) -> Result<(), StorageError<VoterId>> {
        let file = self.0.clone();
        on_disk(move || file.delete::<()>(log_id.index.., None)).await
    }

    async fn purge(&mut self, log_id: LogId<VoterId>) -> Result<(), StorageError<VoterId>> {
        let file = self.0.clone();
        on_disk(move || file.delete(..=log_id.index, Some((PURGED, &log_id)))).await
    }
}
