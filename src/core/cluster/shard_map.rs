//! The shard map: the layout, and which partitions each member has now.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_model::{
    Condition, FeatureSet, Layout, LayoutId, LayoutMember, PartitionId, PartitionSet,
};
use uuid::Uuid;

/// The error of a leaf in a cluster with a layout.
pub const LEAF_WITH_LAYOUT: &str = "this node has a metered link, but its cluster is sharded and \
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
    /// Its condition, while it is up.
    pub condition: Condition,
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

impl ShardNode {
    /// Returns true if it is up and has the whole partition, whatever its condition.
    #[must_use]
    pub const fn is_live_replica(&self, partition: PartitionId) -> bool {
        self.is_up && !self.is_evicted && self.present.contains(partition)
    }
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
    /// former owners; then this node, its zone, and the order of the layout. A replica that is not
    /// healthy, or that releases the partition, is left out unless there is no other.
    #[must_use]
    pub fn replicas(&self, partition: PartitionId) -> Vec<Uuid> {
        let zone = |store| self.layout.member(store).map(|member| &member.zone);
        let mut replicas: Vec<Uuid> = self
            .live_replicas(partition)
            .map(|(store, _)| *store)
            .collect();
        let is_healthy = |store: &Uuid| self.nodes[store].condition == Condition::Healthy;
        if replicas.iter().any(is_healthy) {
            replicas.retain(is_healthy);
        }
        let stays = |store: &Uuid| !self.nodes[store].releasing.contains(partition);
        if replicas.iter().any(stays) {
            replicas.retain(stays);
        }
        replicas.sort_by_key(|store| {
            let rank = self
                .layout
                .owners(partition)
                .position(|owner| owner.store == *store);
            let is_far = zone(*store) != zone(self.local);
            (
                self.nodes[store].condition,
                rank.is_none(),
                *store != self.local,
                is_far,
                rank,
            )
        });
        replicas
    }

    /// Returns the nodes that are up and have the whole partition.
    pub fn live_replicas(
        &self,
        partition: PartitionId,
    ) -> impl Iterator<Item = (&Uuid, &ShardNode)> {
        self.nodes
            .iter()
            .filter(move |(_, node)| node.is_live_replica(partition))
    }

    /// Counts the replicas that can confirm a write to the partition now.
    #[must_use]
    pub fn confirming(&self, partition: PartitionId) -> usize {
        self.live_replicas(partition)
            .filter(|(_, node)| node.condition.can_commit())
            .count()
    }

    /// Names the owners of a partition, each with its [state](Self::state).
    #[must_use]
    pub fn describe_owners(&self, partition: PartitionId) -> String {
        let describe = |owner: &LayoutMember| {
            format!("{} ({})", owner.name, self.state(owner.store, partition))
        };
        self.layout
            .owners(partition)
            .map(describe)
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Returns the state of one copy of a partition, as the API names it.
    #[must_use]
    pub fn state(&self, store: Uuid, partition: PartitionId) -> &'static str {
        match self.nodes.get(&store) {
            None => "removed",
            Some(node) if !node.is_up => "down",
            Some(node) if node.is_evicted => "forgotten",
            Some(node) if node.condition.is_writable() && !node.present.contains(partition) => {
                "bootstrapping"
            }
            Some(node) => node.condition.name(),
        }
    }

    /// Returns the owner whose place this node takes, if this node owns nothing. That owner had its
    /// name, and was either removed, or had its address too and is down.
    #[must_use]
    pub fn predecessor(&self) -> Option<&LayoutMember> {
        let ours = self.nodes.get(&self.local)?;
        let owns = |store| !self.layout.partitions_of(store).is_empty();
        self.layout.members.iter().find(|member| {
            let node = self.nodes.get(&member.store);
            member.name == ours.name
                && node.is_none_or(|node| node.peer == ours.peer && !node.is_up)
                && owns(member.store)
                && !owns(self.local)
        })
    }
}
