//! Clusters with a layout: the operator, the faults that only they have, and their final state.
//!
//! Such a world has only a few partitions of user data. All others are absent on every disk and
//! have no owner, so that a run spends its time on partitions with data.

mod random;
pub(crate) mod scenarios;

use std::{collections::BTreeSet, sync::Arc};

use grapevine_model::{
    Collection, EntityId, Layout, LayoutId, LayoutMember, PartitionId, PartitionSet, Presence,
};
use rand::{
    RngExt,
    seq::{IndexedRandom, SliceRandom},
};

use crate::{
    clients::client::Change,
    world::{SimEvent, World, disk::Disk, member_list::store_id, node::Node},
};

/// The number of hash tags that clients use.
const TAGS: u8 = 4;
const MAX_COPIES: usize = 3;

/// Moves an entity into one of the few partitions. The only set keeps its own.
pub(crate) fn tagged(id: EntityId) -> EntityId {
    if id.collection() == Collection::Sets {
        return id;
    }
    let key = format!("{{{}}}{}", id.partition().get() % TAGS, id.key());
    EntityId::new(id.collection(), key).expect("a short key")
}

impl Node {
    pub(crate) fn layout_id(&self) -> Option<LayoutId> {
        self.state.layout().map(|stored| stored.id)
    }

    pub(crate) fn has(&self, partition: PartitionId) -> bool {
        self.state.present().contains(partition)
    }
}

impl World {
    pub(crate) fn is_sharded(&self) -> bool {
        self.settings.partitions != PartitionSet::USER
    }

    /// Returns the nodes that have the whole partition, whether they run or not.
    pub(crate) fn replicas(&self, partition: PartitionId) -> impl Iterator<Item = (usize, &Node)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter(move |(_, node)| node.has(partition))
    }

    /// Returns the number of the first replica of a partition.
    pub(crate) fn replica(&self, partition: PartitionId) -> usize {
        let first = self.replicas(partition).next();
        first.expect("each partition has a replica at the end").0
    }

    /// Writes on any replica, also on one that releases the partition. Sometimes it tries `number`.
    pub(crate) fn write_on_a_replica(&mut self, number: usize, id: EntityId, change: Change) {
        let id = tagged(id);
        let replicas = self.replicas(id.partition()).map(|(number, _)| number);
        let candidates: Vec<usize> = replicas.chain([number]).collect();
        let chosen = candidates.choose(&mut self.rng).copied().unwrap_or(number);
        self.write(chosen, id, change);
    }

    /// Returns a layout in which `owners` returns the indexes of the owners among `stores`.
    fn layout(&self, stores: &[u32], mut owners: impl FnMut() -> Vec<u16>) -> Layout {
        let member = |store: &u32| LayoutMember {
            store: store_id(*store),
            name: String::new(),
            zone: String::new(),
            weight: 100,
        };
        let partitions =
            PartitionId::user_partitions().map(|id| self.settings.partitions.contains(id));
        Layout {
            replication_factor: 1,
            members: stores.iter().map(member).collect(),
            owners: partitions
                .map(|is_used| if is_used { owners() } else { Vec::new() })
                .collect(),
            accepted_loss: PartitionSet::EMPTY,
        }
    }

    /// The operator applies a random layout through a node, whatever the state of the cluster.
    pub(crate) fn rebalance(&mut self, number: usize, accepted_loss: PartitionSet) {
        let stores: BTreeSet<u32> = self.nodes.iter().map(|node| node.store).collect();
        let mut stores: Vec<u32> = stores.into_iter().collect();
        stores.shuffle(&mut self.rng);
        stores.truncate(
            self.rng
                .random_range(stores.len().div_ceil(2)..=stores.len()),
        );
        let copies = self.rng.random_range(1..=MAX_COPIES);
        let indexes: Vec<u16> = (0..).take(stores.len()).collect();
        let mut rng = self.rng.clone();
        let layout = Layout {
            accepted_loss,
            ..self.layout(&stores, || {
                indexes.sample(&mut rng, copies).copied().collect()
            })
        };
        self.rng = rng;
        self.print_trace(|| format!("node {number} rebalances over the stores {stores:?}"));
        self.write(
            number,
            Layout::entity_id(),
            Change::Layout(Arc::new(layout)),
        );
    }

    /// A node that owns nothing takes the place of an owner whose disk is lost, in the layout that
    /// it knows. Returns false if there is none.
    fn take_over(&mut self, number: usize) -> bool {
        let store = store_id(self.nodes[number].store);
        let Some(stored) = self.nodes[number].state.layout().cloned() else {
            return false;
        };
        let is_lost = |member: &&LayoutMember| {
            self.nodes
                .iter()
                .all(|node| store_id(node.store) != member.store)
        };
        let lost = stored.layout.members.iter().find(is_lost);
        let Some(lost) = lost.filter(|_| stored.layout.partitions_of(store).is_empty()) else {
            return false;
        };
        let new = LayoutMember {
            store,
            ..lost.clone()
        };
        let layout = stored.layout.with_replacement(lost.store, &new);
        self.write(
            number,
            Layout::entity_id(),
            Change::Layout(Arc::new(layout)),
        );
        true
    }

    /// A node loses its disk, and starts again with a new store.
    pub(crate) fn lose_disk(&mut self, number: usize) {
        if self.nodes[number].up {
            self.crash(number);
            self.nodes[number].store = self.rng.random_range(1_000..u32::MAX);
            self.go_back(number, Disk::new(self.settings.partitions));
        }
    }

    /// Schedules a rebalance at a random time of the faults.
    pub(crate) fn plan_rebalance(&mut self) {
        let number = self.rng.random_range(0..self.nodes.len());
        let after = self.rng.random_range(1..self.settings.chaos_ms);
        self.after(after, SimEvent::Rebalance(number));
    }

    /// After the faults, all idle nodes at once replace owners that no longer exist. Otherwise the
    /// operator does so, and gives up the partitions that were lost with their disks.
    fn repair_layout(&mut self) {
        let first = &self.nodes[0];
        if (self.nodes.iter()).any(|node| node.layout_id() != first.layout_id()) {
            return;
        }
        let used = self.settings.partitions.iter();
        let lost: PartitionSet = used
            .filter(|id| self.replicas(*id).next().is_none())
            .collect();
        let is_sound = first.state.layout().is_some_and(|stored| {
            let exists = |member: &LayoutMember| {
                self.nodes
                    .iter()
                    .any(|node| store_id(node.store) == member.store)
            };
            stored.layout.members.iter().all(exists) && stored.layout.accepted_loss.includes(lost)
        });
        if !lost.is_empty() && !self.disturbed {
            self.errors
                .push(format!("the partitions {lost:?} have no replica"));
        }
        if !is_sound
            && (0..self.nodes.len())
                .filter(|number| self.take_over(*number))
                .count()
                == 0
        {
            self.rebalance(0, lost);
        }
    }

    /// Returns true if each node has exactly its partitions, and all replicas agree.
    pub(crate) fn shards_converged(&self) -> bool {
        let has_its_partitions = |node: &Node| {
            let Some(stored) = node.state.layout() else {
                return false;
            };
            let owned = stored.layout.partitions_of(store_id(node.store));
            let inventory = node.state.inventory();
            inventory.present == owned.union(PartitionSet::SYSTEM)
                && inventory.absent() == PartitionSet::USER.difference(owned)
        };
        let agrees = |partition| {
            let summaries = self
                .replicas(partition)
                .map(|(_, node)| node.state.partition(partition).summary());
            let mut summaries: Vec<_> = summaries.collect();
            summaries.dedup();
            summaries.len() == 1
        };
        (self.settings.partitions.union(PartitionSet::SYSTEM).iter()).all(agrees)
            && self.nodes.iter().all(has_its_partitions)
    }

    /// Describes the partitions of each node, to help find the cause of a failure.
    fn placement(&self) -> String {
        let describe = |(number, node): (usize, &Node)| {
            let owned = node
                .state
                .layout()
                .map(|stored| stored.layout.partitions_of(store_id(node.store)));
            let states = self.settings.partitions.union(PartitionSet::SYSTEM).iter();
            let states = states.map(|id| (id, node.state.partition(id)));
            let states = states.filter(|(_, state)| state.presence != Presence::Absent);
            let states = states.map(|(id, state)| {
                format!(
                    "{id} {:?} {:02x}/{:02x}/{}",
                    state.presence,
                    state.vector_hash % 256,
                    state.digest % 256,
                    state.unclaimed
                )
            });
            let evicted: Vec<u32> = self
                .evictions(number)
                .iter()
                .map(|eviction| eviction.1)
                .collect();
            let store = node.store;
            let layout = node.layout_id().map(|id| id.time);
            format!(
                "\nnode {number}, store {store}, layout {layout:?}, owns {owned:?}, evicted {evicted:?}: {:?}",
                states.collect::<Vec<_>>()
            )
        };
        self.nodes.iter().enumerate().map(describe).collect()
    }
}
