//! The statistics of the import or the check of a bundle.

use std::collections::BTreeMap;

use grapevine_model::PartitionId;
use grapevine_secret::Fingerprint;

/// The result of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportStats {
    /// The name of the node that wrote the bundle.
    pub from: String,
    /// The number of partitions in the bundle.
    pub partitions: u64,
    /// The number of entities in the bundle.
    pub entities: u64,
    /// The number of steps that changed something. 0 if this node already had everything.
    pub changes: u64,
    /// The changes that users see, by the kind of item.
    pub items: BTreeMap<&'static str, ItemCounts>,
    /// The number of partitions that were left out until the writer has a new bundle of this node.
    pub deferred: u64,
    /// True if the writer is a leaf that is no member, so that only its own writes were taken.
    pub own_writes_only: bool,
    /// The number of partitions that still differ although both nodes have the same writes.
    pub differing: u64,
    /// The partitions that the writer of the bundle has.
    pub listed: Vec<PartitionId>,
    /// The partitions with data in the bundle that this node does not have.
    pub skipped: Vec<PartitionId>,
    /// The names of the damaged entities that the writer has left out.
    pub omitted: Vec<String>,
    /// The secret that has sealed the file. Only [`verify`](super::verify) sets it.
    pub sealed_with: Option<Fingerprint>,
}

/// The effect of an import on one kind of item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ItemCounts {
    /// Items that were absent here.
    pub created: u64,
    /// Items with another value or lifetime, or with a conflict that was settled.
    pub changed: u64,
    /// Items that are gone.
    pub deleted: u64,
    /// New conflicts: values that have lost a merge, and are retained.
    pub conflicts: u64,
}
