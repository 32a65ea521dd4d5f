//! The shard map: the layout, and which partitions each member has now.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_model::{FeatureSet, Layout, LayoutId, PartitionId, PartitionSet};
use uuid::Uuid;

/// The error of a metered node in a cluster with a layout.
pub const METERED_WITH_LAYOUT: &str = "this node has a metered link, but its cluster is sharded and \
    needs direct links between all members; set `link` to `normal`, or remove the node";

/// The state of one member, as this node last heard of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardNode {
    /// The name of the node.
    pub name: String,
    /// The address at which it listens for peers (`host:port`).
    pub peer: String,
    /// True if it is this node, or has a connection to this node.
    pub is_up: bool,
    /// True if it was evicted and has not rejoined yet.
    pub is_evicted: bool,
    /// The layout that it has stored; `None` if it has none, or has not said so.
    pub layout: Option<LayoutId>,
    /// The partitions of user data that it has in full.
    pub present: PartitionSet,
    /// The partitions that it copies from other replicas.
    pub bootstrapping: PartitionSet,
    /// The present partitions that it is about to drop. Each write delays that.
    pub releasing: PartitionSet,
}

/// The layout of a sharded cluster, with the state of its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardMap {
    /// The id of `layout`.
    pub id: LayoutId,
    /// The newest layout that this node has stored.
    pub layout: Arc<Layout>,
    /// The id of the store of this node.
    pub local: Uuid,
    /// All members by the ids of their stores, this node included.
    pub nodes: BTreeMap<Uuid, ShardNode>,
    /// The features that all owners have, and all other nodes that still have partitions.
    pub replica_features: FeatureSet,
}

impl ShardMap {
    /// Returns the replicas of a partition that can serve requests, the best first: owners before
    /// former owners; then this node, its zone, and the order of the layout. A replica that
    /// releases the partition is left out, unless there is no other.
    #[must_use]
    pub fn replicas(&self, partition: PartitionId) -> Vec<Uuid> {
        let zone = |store| self.layout.member(store).map(|member| &member.zone);
        let serves = |node: &ShardNode| node.is_up && !node.is_evicted;
        let nodes = self.nodes.iter();
        let nodes = nodes.filter(|(_, node)| serves(node) && node.present.contains(partition));
        let mut replicas: Vec<Uuid> = nodes.map(|(store, _)| *store).collect();
        let stays = |store: &Uuid| !self.nodes[store].releasing.contains(partition);
        if replicas.iter().any(stays) {
            replicas.retain(stays);
        }
        replicas.sort_by_key(|store| {
            let rank = self
                .layout
                .owners(partition)
                .position(|it| it.store == *store);
            let is_far = zone(*store) != zone(self.local);
            (rank.is_none(), *store != self.local, is_far, rank)
        });
        replicas
    }
}
