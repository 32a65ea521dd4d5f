//! The signs that a scoped leaf has lost writes, as its hub records them. `lost_writes` decides.

use std::collections::BTreeMap;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{HashedVector, PartitionId};

use crate::engine::Now;

/// The reason to reset one partition of a leaf.
#[derive(Debug)]
pub(super) struct Suspicion {
    pub(super) since_ms: u64,
    /// It ends if these writes arrive. `None` if the leaf itself has asked for the reset.
    pub(super) missing: Option<VersionVector>,
    /// The first poll whose responses are newer than the suspicion.
    pub(super) poll: Option<u64>,
    fetched: Option<Fetched>,
}

/// The result of a complete pull from the leaf.
#[derive(Clone, Debug)]
pub(crate) struct Fetched {
    /// The vector of the leaf. This hub stores all its writes that it can take.
    pub(crate) vector: HashedVector,
    /// False if the hub cannot claim them before the missing writes arrive.
    pub(crate) is_clean: bool,
}

/// The partitions in which one leaf may have lost writes.
#[derive(Debug, Default)]
pub(crate) struct Suspicions(pub(super) BTreeMap<PartitionId, Suspicion>);

impl Suspicions {
    /// Records the writes of a page that this hub lacks and cannot take.
    pub(crate) fn record_missing(
        &mut self,
        partition: PartitionId,
        missing: VersionVector,
        now: Now,
    ) {
        if !missing.is_empty() {
            self.insert(partition, Some(missing), now);
        }
    }

    /// Records that the leaf needs a reset, and cannot know whether it would lose writes by it.
    pub(crate) fn record_request(&mut self, partition: PartitionId, now: Now) {
        self.insert(partition, None, now);
    }

    fn insert(&mut self, partition: PartitionId, missing: Option<VersionVector>, now: Now) {
        self.0.entry(partition).or_insert(Suspicion {
            since_ms: now.monotonic_ms,
            missing,
            poll: None,
            fetched: None,
        });
    }

    pub(crate) fn fetched(&self, partition: PartitionId) -> Option<&Fetched> {
        self.0.get(&partition)?.fetched.as_ref()
    }

    /// Remembers `fetched` for as long as writes are missing.
    pub(crate) fn set_fetched(&mut self, partition: PartitionId, fetched: Option<Fetched>) {
        if let Some(suspicion) = self.0.get_mut(&partition) {
            suspicion.fetched = fetched.filter(|_| suspicion.missing.is_some());
        }
    }

    /// Records that the leaf has our vectors.
    pub(crate) fn forget_missing(&mut self) {
        self.0.retain(|_, suspicion| suspicion.missing.is_none());
    }
}
