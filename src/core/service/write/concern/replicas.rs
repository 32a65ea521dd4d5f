//! The stores that can confirm a write.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use grapevine_cluster::{MemberList, ShardMap};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_store::Store;
use grapevine_util::mutex::lock;
use tokio::time::Instant;
use uuid::Uuid;

use crate::ServiceError;

/// A store whose call has failed gets no further call for this time.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The stores that can confirm a write.
pub(super) enum Replicas {
    /// Without a layout: all hubs that are not ephemeral, and this node.
    Members(Arc<BTreeSet<Uuid>>),
    /// With a layout: the replicas of each partition.
    Shards(Arc<ShardMap>),
}

impl Replicas {
    /// Returns the number of copies that the cluster has of each partition.
    pub(super) fn copies(&self) -> usize {
        match self {
            Self::Members(stores) => stores.len(),
            Self::Shards(map) => map.layout.replication_factor.into(),
        }
    }

    /// Returns each store that may be up, with those of `partitions` that it has.
    pub(super) fn by_store(&self, partitions: PartitionSet) -> Vec<(Uuid, PartitionSet)> {
        match self {
            Self::Members(stores) => stores.iter().map(|store| (*store, partitions)).collect(),
            Self::Shards(map) => {
                let nodes = map.nodes.iter();
                let nodes = nodes.filter(|(_, node)| node.is_up && !node.is_evicted);
                let shares = nodes.map(|(store, node)| {
                    let stored = node.present.union(PartitionSet::SYSTEM);
                    (*store, stored.intersection(partitions))
                });
                shares.collect()
            }
        }
    }
}

/// Remembers the member list, and the stores that have just failed.
#[derive(Debug, Default)]
pub(super) struct ReplicaCache {
    /// The members, with the step count of the member list at which they were read.
    members: Mutex<Option<(u64, Arc<BTreeSet<Uuid>>)>>,
    /// The time from which a store gets calls again.
    paused: Mutex<BTreeMap<Uuid, Instant>>,
}

impl ReplicaCache {
    pub(super) fn members(&self, store: &Store) -> Result<Arc<BTreeSet<Uuid>>, ServiceError> {
        let snapshot = store.snapshot();
        let steps = snapshot.state().partition(PartitionId::member_list()).steps;
        let mut cached = lock(&self.members);
        if let Some((_, stores)) = cached.as_ref().filter(|(at, _)| *at == steps) {
            return Ok(Arc::clone(stores));
        }
        let list = MemberList::new(store.clone()).read();
        let list = list.map_err(|error| ServiceError::Unavailable(error.to_string()))?;
        let mut stores = BTreeSet::new();
        for (replica, member) in &list.members {
            // Copies of one directory all count, but only one of them can confirm.
            if member.is_voting_hub() && !stores.insert(member.store_id) {
                stores.insert(Uuid::from_bytes(*replica.as_bytes()));
            }
        }
        // A member whose entry has not arrived in full counts too, although it cannot confirm.
        let unknown = list
            .unreadable
            .iter()
            .map(|replica| Uuid::from_bytes(*replica.as_bytes()));
        stores.extend(unknown.chain([store.identity().store_id]));
        let stores = Arc::new(stores);
        *cached = Some((steps, Arc::clone(&stores)));
        Ok(stores)
    }

    /// Records a failed call, so that not every write dials a node that is down.
    pub(super) fn pause(&self, store: Uuid) {
        let mut paused = lock(&self.paused);
        let now = Instant::now();
        paused.retain(|_, until| *until > now);
        paused.insert(store, now + RETRY_AFTER);
    }

    pub(super) fn is_paused(&self, store: Uuid) -> bool {
        let until = lock(&self.paused).get(&store).copied();
        until.is_some_and(|until| until > Instant::now())
    }
}
