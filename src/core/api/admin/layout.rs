//! The layout of a sharded cluster, and its changes. Partitions of user data have the numbers 0 to
//! 252.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The state of the partitions of a cluster with a layout, as one node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardingStatus {
    /// The number of owners of each partition.
    pub replication_factor: u8,
    /// The number of partitions that a live owner lacks, or that a live former owner still has.
    pub moving: usize,
    /// The number of partitions with a live replica, but with fewer that can write than the
    /// replication factor.
    pub under_replicated: usize,
    /// The number of partitions without a live replica.
    pub unreachable: usize,
}

/// The partitions of each member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterLayout {
    /// The state of the partitions; null without a layout, when every member has all data.
    #[schema(required)]
    pub sharding: Option<ShardingStatus>,
    /// True if every partition is on all its owners and on no other live member.
    pub settled: bool,
    /// True if the members, their zones or their weights have changed since the last rebalance.
    pub outdated: bool,
    /// The members, and the owners that are no longer members, by name.
    pub members: Vec<MemberPartitions>,
    /// The names of a few live members with good disks that have all partitions together; empty if
    /// there are none. A backup of each is a backup of the cluster.
    pub backup: Vec<String>,
    /// The five largest partitions, the largest first; empty for a limited access token.
    pub largest: Vec<PartitionSize>,
    /// The partitions with two owners in one zone; empty if no member has a zone.
    #[schema(value_type = Vec<u32>)]
    pub same_zone: Vec<u8>,
    /// Settings of members that are probably wrong, as sentences.
    pub warnings: Vec<String>,
}

/// The size of one copy of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionSize {
    /// The number of the partition.
    pub partition: u8,
    /// Its estimated disk space. Nodes count their data in the background, so it may be old.
    pub bytes: u64,
}

/// The nodes that store a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyLocation {
    /// The partition of the key, in every collection.
    pub partition: u8,
    /// Its owners, the primary first; then the former owners that still have it.
    pub replicas: Vec<KeyReplica>,
}

/// A node that stores a key, or should.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyReplica {
    /// The name of the node.
    pub name: String,
    /// Its zone; empty for the default zone.
    pub zone: String,
    /// False for a former owner. Without a layout, all members are owners.
    pub owner: bool,
    /// `removed`, `down`, `evicted`, `bootstrapping`, `relayed`, or else the `condition` of the
    /// member, such as `healthy`.
    pub state: String,
}

/// The partitions of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberPartitions {
    /// The name of the node.
    pub name: String,
    /// Its setting `zone`; empty for the default zone.
    pub zone: String,
    /// Its setting `weight`, from 0 to 1,000.
    pub weight: u16,
    /// True if it is the responding node.
    pub local: bool,
    /// True if the responding node can reach it.
    pub alive: bool,
    /// Its `condition`, as in the status of the cluster; null without a connection to it.
    #[schema(required)]
    pub condition: Option<String>,
    /// The estimated disk space of its partitions; null if it does not respond, and for a limited
    /// access token.
    #[schema(required)]
    pub bytes: Option<u64>,
    /// The partitions that the layout gives to it.
    #[schema(value_type = Vec<u32>)]
    pub owns: Vec<u8>,
    /// The number of partitions whose primary it is.
    pub primaries: usize,
    /// The partitions that it has in full, by its last report.
    #[schema(value_type = Vec<u32>)]
    pub has: Vec<u8>,
    /// The partitions that it copies now.
    #[schema(value_type = Vec<u32>)]
    pub bootstrapping: Vec<u8>,
    /// The reason why the layout cannot settle because of this member; null if there is none.
    #[schema(required)]
    pub blocks: Option<LayoutBlock>,
}

/// The reason why a member keeps a layout from settling.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LayoutBlock {
    /// It owns partitions, but is no longer a member. A rebalance gives them to others.
    Removed,
    /// It owns partitions, and cannot be reached.
    Down,
    /// It was evicted, and has not rejoined yet.
    Evicted,
    /// It does not have the newest layout yet.
    OldLayout,
    /// Its disk is full, fails or hangs. So it can neither copy a partition nor confirm its copy.
    CannotWrite,
}

/// A request for a new layout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RebalanceBody {
    /// The number of owners of each partition. The first rebalance needs it. Later, the default is
    /// that of the current layout.
    #[schema(minimum = 1, maximum = 9)]
    pub replication_factor: Option<u8>,
    /// Only show the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// The partitions to give up if no member has them. Copy `lost` from a dry run.
    #[schema(value_type = Vec<u32>)]
    #[serde(default)]
    pub accept_loss: Vec<u8>,
    /// Give the partitions of a lost member to a new one, and move nothing else.
    pub replace: Option<Replacement>,
}

/// A lost member, and the node that takes its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// The name of the lost member. It is removed from the cluster.
    pub old: String,
    /// The name of a running member that owns no partitions.
    pub new: String,
}

/// The moves of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebalancePlan {
    /// True if the node has stored a new layout. False for a dry run, and if nothing changes.
    pub applied: bool,
    /// The number of owners of each partition.
    pub replication_factor: u8,
    /// The moves of each member, by name.
    pub members: Vec<MemberMoves>,
    /// The partitions that no member has. They begin empty only with `accept_loss`.
    #[schema(value_type = Vec<u32>)]
    pub lost: Vec<u8>,
    /// The names of the members that are down, or whose disks do not work. They keep their
    /// partitions. If they own any, only missing copies are made.
    pub absent: Vec<String>,
    /// Settings of members that are probably wrong, as sentences.
    pub warnings: Vec<String>,
}

/// The moves of one member in a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberMoves {
    /// The name of the node.
    pub name: String,
    /// Its zone; empty for the default zone.
    pub zone: String,
    /// Its weight, from 0 to 1,000.
    pub weight: u16,
    /// The number of partitions that it owns in the new layout.
    pub owns: usize,
    /// The number of partitions that it copies from others.
    pub bootstraps: usize,
    /// The number of partitions that it drops.
    pub releases: usize,
    /// The estimated disk space for the partitions that it copies, in bytes.
    pub needed_bytes: u64,
    /// The estimated disk space that it can use for them, in bytes; null if it is not known.
    #[schema(required)]
    pub available_bytes: Option<u64>,
}
