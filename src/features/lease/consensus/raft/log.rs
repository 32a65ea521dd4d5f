//! The log of the voters, in the lease file.

use std::{fmt::Debug, io, ops::RangeBounds};

use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::task::spawn_blocking;

use super::{
    LeaseFile, LeaseFileError, Types,
    file::file_error,
    types::{Entry, LogId, Vote},
};

const VOTE: &str = "vote";
const PURGED: &str = "purged";

/// The log. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Log(pub(crate) LeaseFile);

/// Converts an error for `openraft`, which then stops this voter.
pub(super) fn storage_error(error: &LeaseFileError) -> io::Error {
    // The voter of a closed file has already stopped.
    if !matches!(error, LeaseFileError::Closed) {
        tracing::error!(%error, "this node stops voting on leases");
    }
    io::Error::other(error.to_string())
}

/// Runs `work` on a thread for blocking work, because it waits for the disk.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LeaseFileError> + Send + 'static,
) -> Result<T, LeaseFileError> {
    let result = spawn_blocking(work).await;
    result.map_err(|panicked| file_error(io::Error::from(panicked)))?
}

/// The same, with an error for `openraft`.
pub(super) async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LeaseFileError> + Send + 'static,
) -> Result<T, io::Error> {
    blocking(work).await.map_err(|error| storage_error(&error))
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.0.entries(range).map_err(|error| storage_error(&error))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.0.read(VOTE).map_err(|error| storage_error(&error))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let file = self.0.clone();
        on_disk(move || {
            let last_purged_log_id = file.read::<LogId>(PURGED)?;
            let last = file.last_entry::<Entry>()?;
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

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let file = self.0.clone();
        let vote = *vote;
        on_disk(move || file.write(VOTE, &vote)).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let encoded = entries
            .into_iter()
            .map(|entry| Ok((entry.log_id.index, LeaseFile::encode(&entry)?)));
        let encoded: Result<Vec<_>, LeaseFileError> = encoded.collect();
        let encoded = encoded.map_err(|error| storage_error(&error))?;
        let file = self.0.clone();
        on_disk(move || file.append(&encoded)).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let file = self.0.clone();
        let first = last.map_or(0, |last| last.index + 1);
        on_disk(move || file.delete::<()>(first.., None)).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let file = self.0.clone();
        on_disk(move || file.delete(..=log_id.index, Some((PURGED, &log_id)))).await
    }
}
