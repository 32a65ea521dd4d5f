//! The presence of a partition on a node, and the transitions that change it.
//!
//! ```text
//!          Bootstrap                  Complete
//! Absent ------------> Bootstrapping ----------> Present
//!   ^                        | Abort                | Release
//!   +------- Deleting <------+----------------------+
//!    Purge
//! ```
//!
//! Without a layout, every partition is present. Those of the system always are. If the first
//! layout of a node does not name it, its partitions of user data become [`Presence::Partial`].

use grapevine_crdt::raw::VersionVector;
use serde::{Deserialize, Serialize};

use crate::{Frontier, LayoutId, PartitionId, PartitionSet};

/// The durable state of a partition on one node. Only a present partition has a version vector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// The node is a replica: it has the whole partition.
    #[default]
    Present,
    /// The node copies the partition from a replica. Its rows are incomplete.
    Bootstrapping,
    /// The partition is absent, but some of its rows are not deleted yet.
    Deleting,
    /// The node has no rows of the partition.
    Absent,
    /// The partition is present, but may have only the writes of a new node. The node is no
    /// replica of it (invariant 31).
    Partial,
}

impl Presence {
    /// Returns true if the partition has a version vector, and takes part in sync.
    #[must_use]
    pub const fn is_present(self) -> bool {
        matches!(self, Self::Present | Self::Partial)
    }
}

/// The partitions of a node, by their presence. All others are absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inventory {
    /// See [`Presence::is_present`].
    pub present: PartitionSet,
    /// Those of `present` that are [`Presence::Partial`].
    pub partial: PartitionSet,
    /// See [`Presence::Bootstrapping`].
    pub bootstrapping: PartitionSet,
    /// See [`Presence::Deleting`].
    pub deleting: PartitionSet,
}

impl Default for Inventory {
    fn default() -> Self {
        Self::FULL
    }
}

impl Inventory {
    /// The inventory of a node without a layout.
    pub const FULL: Self = Self {
        present: PartitionSet::ALL,
        partial: PartitionSet::EMPTY,
        bootstrapping: PartitionSet::EMPTY,
        deleting: PartitionSet::EMPTY,
    };

    /// Changes the presence of a partition.
    pub const fn set(&mut self, partition: PartitionId, presence: Presence) {
        self.present.remove(partition);
        self.partial.remove(partition);
        self.bootstrapping.remove(partition);
        self.deleting.remove(partition);
        match presence {
            Presence::Present => self.present.insert(partition),
            Presence::Bootstrapping => self.bootstrapping.insert(partition),
            Presence::Deleting => self.deleting.insert(partition),
            Presence::Absent => {}
            Presence::Partial => {
                self.present.insert(partition);
                self.partial.insert(partition);
            }
        }
    }

    /// Returns the partitions without any row.
    #[must_use]
    pub fn absent(&self) -> PartitionSet {
        let stored = self.present.union(self.bootstrapping).union(self.deleting);
        PartitionSet::ALL.difference(stored)
    }
}

/// A step in the move of a partition to or from a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transition {
    /// Begins the bootstrap of an absent partition.
    Bootstrap,
    /// Stores a page of the bootstrap. No other foreign data enters a bootstrapping partition.
    Page,
    /// Stores the last page of the bootstrap, and makes the partition present.
    Complete {
        /// The vector of the source.
        vector: VersionVector,
        /// The GC frontier of the source.
        frontier: Frontier,
    },
    /// Gives up the bootstrap.
    Abort,
    /// Makes a present partition absent, unless its condition no longer holds.
    Release(Option<ReleaseCondition>),
    /// Deletes some rows of an absent partition.
    Purge,
    /// Makes a present partition partial.
    MarkPartial,
    /// Makes a partial partition whole.
    MarkWhole,
}

/// The state that the owners of a partition have confirmed (invariant 17).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCondition {
    /// The layout that names these owners.
    pub layout: LayoutId,
    /// The [`change_count`](crate::PartitionState::change_count) of the partition. Equal counts
    /// mean the same vector and the same unclaimed cells.
    pub change_count: u64,
}
