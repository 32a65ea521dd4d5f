//! Records the writes of a request, or of a Redis connection, until they are confirmed.

use std::{
    fmt::Debug,
    sync::{Arc, Mutex},
};

use grapevine_api::WriteConcern;
use grapevine_model::PartitionSet;
use grapevine_store::RequiredWrites;
use grapevine_util::mutex::lock;

use crate::WriteReceipt;

/// The write concern of a client, and its writes so far. Clones share them.
#[derive(Clone, Debug)]
pub struct WriteTracker {
    concern: WriteConcern,
    /// True if the request names the concern, and false if it is the default of the node.
    pub is_explicit: bool,
    state: Arc<Mutex<TrackerState>>,
}

#[derive(Debug, Default)]
struct TrackerState {
    /// The writes since the last confirmation.
    recent: TrackedWrites,
    /// All writes before it, with the number of stores that have confirmed each of them.
    earlier: Option<(TrackedWrites, usize)>,
}

/// The writes that replicas must confirm.
#[derive(Debug, Default)]
pub struct TrackedWrites {
    /// The writes that are known by their dots.
    pub needs: RequiredWrites,
    /// The partitions whose version vectors must still be read, and added to `needs`.
    pub unread: PartitionSet,
}

impl TrackedWrites {
    fn join(&mut self, other: &Self) {
        self.needs.join(&other.needs);
        self.unread = self.unread.union(other.unread);
    }

    /// Returns true if no write needs a confirmation.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.needs.0.is_empty() && self.unread.is_empty()
    }
}

impl WriteTracker {
    /// Returns a tracker without writes.
    #[must_use]
    pub fn new(concern: WriteConcern) -> Self {
        Self {
            concern,
            is_explicit: false,
            state: Arc::default(),
        }
    }

    /// Returns the write concern.
    #[must_use]
    pub const fn concern(&self) -> WriteConcern {
        self.concern
    }

    /// Returns true if a response may have to wait for more than one store.
    #[must_use]
    pub fn needs_confirmation(&self) -> bool {
        !matches!(self.concern, WriteConcern::ONE | WriteConcern::Any)
    }

    /// Adds all writes that the replicas of this node's routes have in `partitions`.
    pub fn add_partitions(&self, partitions: PartitionSet) {
        let recent = &mut lock(&self.state).recent;
        recent.unread = recent.unread.union(partitions);
    }

    /// Adds writes by their dots.
    pub fn add_writes(&self, writes: &RequiredWrites) {
        lock(&self.state).recent.needs.join(writes);
    }

    /// Adds the writes of receipts. They may be in other partitions than a request names, and may
    /// keep cells that no version vector covers yet.
    pub fn add_receipts<'a>(&self, receipts: impl Iterator<Item = &'a WriteReceipt>) {
        let needs = &mut lock(&self.state).recent.needs.0;
        for (partition, dot) in receipts.flat_map(WriteReceipt::dots) {
            let vector = needs.entry(partition).or_default();
            vector.advance(dot.replica, dot.seq);
        }
    }

    /// Takes the writes since the last confirmation.
    #[must_use]
    pub fn take_recent(&self) -> TrackedWrites {
        std::mem::take(&mut lock(&self.state).recent)
    }

    /// Takes the writes that fewer than `required` stores have confirmed.
    #[must_use]
    pub fn take_below(&self, required: usize) -> TrackedWrites {
        let mut state = lock(&self.state);
        let mut tracked = std::mem::take(&mut state.recent);
        if let Some((earlier, _)) = state.earlier.take_if(|(_, stores)| *stores < required) {
            tracked.join(&earlier);
        }
        tracked
    }

    /// Records that `stores` have confirmed `tracked`.
    pub fn put_back(&self, tracked: &TrackedWrites, stores: usize) {
        let mut state = lock(&self.state);
        let (earlier, fewest) = state
            .earlier
            .get_or_insert((TrackedWrites::default(), stores));
        earlier.join(tracked);
        *fewest = stores.min(*fewest);
    }

    /// Returns the number of stores that have confirmed all earlier writes; `None` without any.
    #[must_use]
    pub fn confirmed(&self) -> Option<usize> {
        let state = lock(&self.state);
        state.earlier.as_ref().map(|(_, stores)| *stores)
    }
}
