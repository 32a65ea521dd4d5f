//! The part of a report that only a node with a layout has: its partitions, and a summary of each.
//!
//! Nodes with different partitions have different root digests and cuts. So they compare and decode
//! a report partition by partition.

use grapevine_model::{Inventory, LayoutId, PartitionId, PartitionSet, PartitionSummary};
use serde::{Deserialize, Serialize};

use crate::engine::View;

/// The layout of a node, and its partitions of user data. All but `releasing` is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The newest layout that it has stored.
    pub layout: LayoutId,
    /// The partitions that it syncs. See [`Self::whole`].
    pub present: PartitionSet,
    /// The partitions that it copies from other replicas. Those that are also `present` are
    /// [partial](grapevine_model::Presence::Partial).
    pub bootstrapping: PartitionSet,
    /// The present partitions that it is about to drop. It takes no more data of them.
    pub releasing: PartitionSet,
}

impl ShardStatus {
    /// Returns the status of a node with this layout and these partitions.
    #[must_use]
    pub fn new(layout: LayoutId, inventory: Inventory, releasing: PartitionSet) -> Self {
        let present = inventory.present.intersection(PartitionSet::USER);
        Self {
            layout,
            present,
            bootstrapping: inventory.bootstrapping.union(inventory.partial),
            releasing: releasing.intersection(present),
        }
    }

    /// Returns the partitions of which the node is a replica.
    #[must_use]
    pub fn whole(&self) -> PartitionSet {
        self.present.difference(self.bootstrapping)
    }
}

/// A [`PartitionSummary`] with half of the digest. A probe compares the whole one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShortSummary {
    pub(crate) vector_hash: u128,
    digest: u64,
    pub(crate) open: bool,
}

impl From<PartitionSummary> for ShortSummary {
    fn from(summary: PartitionSummary) -> Self {
        Self {
            vector_hash: summary.vector_hash,
            digest: u64::try_from(summary.digest >> u64::BITS).expect("64 bits are left"),
            open: summary.open,
        }
    }
}

/// The status of a node with a layout, and the summaries of its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardReport {
    /// Its layout and its partitions.
    pub status: ShardStatus,
    /// One for each present partition, those of the system included, in order.
    summaries: Vec<ShortSummary>,
}

impl ShardReport {
    /// Returns `None` without a layout.
    pub(crate) fn new(view: &dyn View) -> Option<Self> {
        let status = ShardStatus::new(view.layout()?.id, view.inventory(), PartitionSet::EMPTY);
        let partitions = status.present.union(PartitionSet::SYSTEM).iter();
        let summaries = partitions.map(|id| view.summary(id).into()).collect();
        Some(Self { status, summaries })
    }

    pub(crate) fn is_valid(&self) -> bool {
        let ShardStatus {
            present,
            bootstrapping,
            releasing,
            ..
        } = self.status;
        PartitionSet::USER.includes(present.union(bootstrapping))
            && present.includes(releasing)
            && self.summaries.len() == present.union(PartitionSet::SYSTEM).len()
    }

    pub(crate) fn summaries(&self) -> impl Iterator<Item = (PartitionId, ShortSummary)> + '_ {
        let partitions = self.status.present.union(PartitionSet::SYSTEM).iter();
        partitions.zip(self.summaries.iter().copied())
    }

    /// Returns the summaries of the partitions that the local store has too.
    pub(crate) fn shared(
        &self,
        view: &dyn View,
    ) -> impl Iterator<Item = (PartitionId, ShortSummary)> + '_ {
        let present = view.inventory().present;
        (self.summaries()).filter(move |(partition, _)| present.contains(*partition))
    }

    /// Returns the partitions without any data.
    pub(crate) fn empty(&self) -> PartitionSet {
        let empty = ShortSummary::from(PartitionSummary::default());
        let summaries = self.summaries().filter(|(_, summary)| *summary == empty);
        summaries.map(|(partition, _)| partition).collect()
    }
}
