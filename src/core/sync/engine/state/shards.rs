//! The layout that the engine follows, and the moves of partitions that are going on.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Inventory, LayoutId, PartitionId, PartitionSet, StoredLayout};
use uuid::Uuid;

use crate::ShardStatus;

/// The state of sharding.
#[derive(Debug, Default)]
pub(crate) struct Shards {
    pub(crate) layout: Option<Arc<StoredLayout>>,
    /// The partitions of each store that owns any.
    pub(crate) owned: BTreeMap<Uuid, PartitionSet>,
    pub(crate) inventory: Inventory,
    /// True if the store had no layout at the last step.
    pub(crate) was_unsharded: bool,
    /// True if a move may be able to go on.
    pub(crate) is_due: bool,
    /// Counts the changes of the statuses and of the peers.
    pub(crate) version: u64,
    /// The partitions with a transition that waits for the store.
    pub(crate) committing: PartitionSet,
    /// No bootstrap or purge begins before this time.
    pub(crate) retry_ms: u64,
    pub(crate) releases: BTreeMap<PartitionId, Release>,
    /// The keys of `releases`.
    pub(crate) releasing: PartitionSet,
    /// After a release has failed, the earliest time of the next one.
    pub(crate) postponed: BTreeMap<PartitionId, u64>,
    /// For each released partition, our incarnation at that time if it had written there.
    pub(crate) released_by: BTreeMap<PartitionId, ReplicaId>,
    /// The releases of peers that wait for this node; at most one for each peer and partition.
    pub(crate) confirmations: BTreeMap<(ReplicaId, PartitionId), Confirmation>,
}

impl Shards {
    pub(crate) fn layout_id(&self) -> Option<LayoutId> {
        self.layout.as_ref().map(|stored| stored.id)
    }

    /// Returns the status of this node; `None` without a layout.
    pub(crate) fn status(&self) -> Option<ShardStatus> {
        let layout = self.layout_id()?;
        Some(ShardStatus::new(layout, self.inventory, self.releasing))
    }

    /// Returns true if a layout decides which nodes have the partition.
    pub(crate) const fn is_sharded(&self, partition: PartitionId) -> bool {
        self.layout.is_some() && PartitionSet::USER.contains(partition)
    }

    pub(crate) fn owned_by(&self, store: Uuid) -> PartitionSet {
        self.owned.get(&store).copied().unwrap_or_default()
    }

    pub(crate) const fn is_bootstrapping(&self, partition: PartitionId) -> bool {
        self.inventory.bootstrapping.contains(partition)
    }

    /// Lets the moves go on at the end of this step.
    pub(crate) const fn wake(&mut self) {
        self.is_due = true;
    }

    pub(crate) const fn record_change(&mut self) {
        self.version += 1;
        self.is_due = true;
    }
}

/// A running release.
#[derive(Debug)]
pub(crate) struct Release {
    pub(crate) began_ms: u64,
    pub(crate) request: Option<ConfirmationRequest>,
}

/// The request to confirm one state of the partition.
#[derive(Debug)]
pub(crate) struct ConfirmationRequest {
    pub(crate) id: u64,
    pub(crate) steps: u64,
    /// The time at which it is sent again, in case it was lost.
    pub(crate) due_ms: u64,
    /// The owners that have not confirmed yet.
    pub(crate) awaited: BTreeSet<Uuid>,
}

/// A request for a confirmation that waits for a pull.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Confirmation {
    /// The id of the request.
    pub(crate) release: u64,
    /// The id of the first pull that counts.
    pub(crate) barrier: u64,
}
