//! Lets an incarnation continue after a clean restart.
//!
//! Invariant 2 needs that at most one process writes under a replica id, and that it has all
//! earlier writes of that id. The [`StoreFingerprint`] shows the second. The caller must prove the
//! first.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Root;
use serde::Serialize;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{
    publication::Publication,
    queued_write::{CommitResult, Incarnation, QueuedWrite},
};
use crate::WriteBatch;

/// Identifies a store and its whole history. Each commit changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct StoreFingerprint {
    store_id: Uuid,
    /// The end of the hash chain of the write-ahead log.
    chain: u128,
    /// Tools such as `salvage` change the data without a commit.
    root: Root,
    /// The sum of the change counts of all partitions. Peers rely on them within an incarnation.
    change_counts: u64,
}

impl StoreFingerprint {
    pub(crate) fn new(store_id: Uuid, publication: &Publication) -> Self {
        let (mark, _) = publication.progress();
        let snapshot = publication.snapshot();
        let partitions = snapshot.state().partitions();
        Self {
            store_id,
            chain: mark.chain,
            root: snapshot.state().root(),
            change_counts: partitions
                .map(|(_, partition)| partition.change_count)
                .sum(),
        }
    }
}

/// The incarnation of a closed store. A store with the same fingerprint may continue it.
#[derive(Debug)]
pub struct SuspendedIncarnation {
    /// The id under which the store has made its last writes.
    pub replica: ReplicaId,
    /// The store after its last commit.
    pub fingerprint: StoreFingerprint,
}

/// Continues an incarnation, and replies with false if it is too late for that.
pub(crate) struct ResumeIncarnation {
    pub(crate) replica: ReplicaId,
    pub(crate) is_resumed: bool,
    pub(crate) reply: oneshot::Sender<bool>,
}

impl QueuedWrite for ResumeIncarnation {
    fn decide(&mut self, _batch: &mut WriteBatch<'_>, incarnation: &mut Incarnation, _now: u64) {
        self.is_resumed = incarnation.resume(self.replica);
    }

    fn complete(self: Box<Self>, commit_result: CommitResult<'_>) {
        let _gone = self.reply.send(self.is_resumed && commit_result.is_ok());
    }
}
