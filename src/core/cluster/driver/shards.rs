//! Keeps the shard map up to date, from the member list, the peers and their reports.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_model::{Condition, FeatureSet, Layout, PartitionId, PartitionSet};
use grapevine_store::State;
use grapevine_sync::{ShardStatus, engine::Engine};
use tokio::sync::watch;
use uuid::Uuid;

use super::{links::peers::PublishedPeers, shared::Shared};
use crate::{MemberList, MemberListSnapshot, ShardMap, ShardNode};

/// The shard map, with the inputs from which it was made.
pub(super) struct ShardMapSource {
    shared: Arc<Shared>,
    peers: Arc<PublishedPeers>,
    /// `None` without a layout.
    pub(super) map: watch::Sender<Option<Arc<ShardMap>>>,
    members: MemberListSnapshot,
    /// The change count of the member list's partition when `members` was read.
    change_count: Option<u64>,
    /// The version of the engine's statuses.
    version: Option<u64>,
}

impl ShardMapSource {
    /// Publishes the first map, in which no peer is up yet.
    pub(super) fn new(shared: Arc<Shared>, peers: Arc<PublishedPeers>) -> Self {
        let us = shared.store.identity().store_id;
        let snapshot = shared.store.snapshot();
        let mut source = Self {
            shared,
            peers,
            map: watch::Sender::default(),
            members: MemberListSnapshot::default(),
            change_count: None,
            version: None,
        };
        let state = snapshot.state();
        if let Some(stored) = state.layout() {
            source.read_members(state);
            let ours = ShardStatus::new(stored.id, state.inventory(), PartitionSet::EMPTY);
            let statuses = BTreeMap::from([(us, ours)]);
            source.publish(state, &statuses);
        }
        source
    }

    /// Reads the member list if it has changed. Returns true then.
    fn read_members(&mut self, state: &State) -> bool {
        let change_count = state.partition(PartitionId::member_list()).change_count;
        if self.change_count.replace(change_count) == Some(change_count) {
            return false;
        }
        match MemberList::new(self.shared.store.clone()).read() {
            Ok(members) => self.members = members,
            Err(error) => {
                self.shared
                    .warn(&format!("cannot read the member list: {error}"));
                self.change_count = None;
            }
        }
        true
    }

    /// Returns the members and this node.
    fn nodes(&self, statuses: &BTreeMap<Uuid, ShardStatus>) -> BTreeMap<Uuid, ShardNode> {
        let us = self.shared.store.identity().store_id;
        let local = self.shared.local.peer.load();
        let members = self.members.members.values();
        let members = members.map(|member| (member.store_id, &member.name, &member.peer));
        let conditions = self.peers.conditions.load();
        let node = |(store, name, peer): (Uuid, &String, &String)| {
            let status = statuses.get(&store);
            let node = ShardNode {
                name: name.clone(),
                peer: peer.clone(),
                is_up: store == us || conditions.contains_key(&store),
                condition: conditions
                    .get(&store)
                    .copied()
                    .unwrap_or(Condition::CatchingUp),
                is_evicted: self
                    .members
                    .evictions
                    .iter()
                    .any(|eviction| eviction.store == store),
                layout: status.map(|status| status.layout),
                present: status.map_or(PartitionSet::EMPTY, ShardStatus::whole),
                bootstrapping: status.map_or(PartitionSet::EMPTY, |status| status.bootstrapping),
                releasing: status.map_or(PartitionSet::EMPTY, |status| status.releasing),
            };
            (store, node)
        };
        members
            .chain([(us, &local.name, &local.peer)])
            .map(node)
            .collect()
    }

    /// Makes the next update publish a map, because a condition has changed.
    pub(super) const fn invalidate(&mut self) {
        self.version = None;
    }

    /// Publishes a new map if the last step of the engine, or the member list, has changed it.
    pub(super) fn update(&mut self, engine: &Engine, state: &State) {
        let Some(ours) = engine.shard_status() else {
            return;
        };
        let version = Some(engine.shards_version());
        if !self.read_members(state) && self.version == version {
            return;
        }
        self.version = version;
        let mut statuses = engine.shard_statuses();
        statuses.insert(self.shared.store.identity().store_id, ours);
        self.publish(state, &statuses);
    }

    fn publish(&self, state: &State, statuses: &BTreeMap<Uuid, ShardStatus>) {
        let nodes = self.nodes(statuses);
        let map = state.layout().map(|stored| {
            Arc::new(ShardMap {
                id: stored.id,
                layout: Arc::clone(&stored.layout),
                local: self.shared.store.identity().store_id,
                replica_features: replica_features(&stored.layout, &self.members, &nodes),
                nodes,
            })
        });
        self.map.send_if_modified(|current| {
            let is_new = *current != map;
            if is_new {
                *current = map;
            }
            is_new
        });
    }
}

fn replica_features(
    layout: &Layout,
    members: &MemberListSnapshot,
    nodes: &BTreeMap<Uuid, ShardNode>,
) -> FeatureSet {
    // A later incarnation of a store replaces an earlier one.
    let members = members.members.values();
    let features: BTreeMap<_, _> = members
        .map(|member| (member.store_id, member.features))
        .collect();
    let owners = layout.members.iter().filter(|member| member.weight > 0);
    // A former owner serves its partitions until it has released them.
    let former = nodes.iter().filter(|(_, node)| !node.present.is_empty());
    let replicas = owners
        .map(|owner| &owner.store)
        .chain(former.map(|(store, _)| store));
    let features = replicas.filter_map(|store| features.get(store).copied());
    features.fold(FeatureSet::ALL, FeatureSet::intersection)
}
