//! Shared code of the background loops: access to the store, and the division of the work.

use std::{convert::Infallible, sync::Arc};

use grapevine_cluster::{MemberView, ShardMap};
use grapevine_crdt::raw::{FieldCell, ReplicaId};
use grapevine_model::{EntityId, LeafScope, PartitionId, short_hash};
use grapevine_store::{Edit, Store, StoreError, WriteError, WriteMode};
use uuid::Uuid;

pub(crate) use grapevine_service::worker::{Worker, blocking};

/// Returns the live members that share the background work: the hubs, or without one the leaves.
/// Leaves do not know of each other who is alive, so many of them would do the same work.
pub(crate) async fn alive(cluster: &dyn MemberView) -> Vec<ReplicaId> {
    let mut members = cluster.reachable_members().await;
    let has_hub = members.iter().any(|member| !member.leaf);
    members.retain(|member| !(has_hub && member.leaf));
    members.iter().map(|member| member.replica).collect()
}

/// Writes the cells that `decide` returns for an entity.
pub(crate) async fn write(
    store: &Store,
    id: EntityId,
    decide: impl FnOnce(Edit<'_>) -> Vec<FieldCell> + Send + 'static,
) -> Result<(), StoreError> {
    let written = store.write(WriteMode::Background, id, |edit| {
        Ok::<_, Infallible>((decide(edit), ()))
    });
    match written.await {
        // A partition that was released meanwhile is the work of its owners.
        Ok(()) | Err(WriteError::Store(StoreError::NotReplica(_))) => Ok(()),
        Err(WriteError::Store(error)) => Err(error),
    }
}

/// Divides the background work on user data among the live replicas.
#[derive(Clone, Debug)]
pub(crate) struct WorkShare {
    /// The replica id of this node.
    pub(crate) ours: ReplicaId,
    alive: Vec<ReplicaId>,
    shards: Option<Arc<ShardMap>>,
    /// The scope of this node, if it has one.
    scope: Option<Arc<LeafScope>>,
}

impl WorkShare {
    /// Returns the share of this node now; `None` before its first write.
    pub(crate) async fn new(store: &Store, cluster: &dyn MemberView) -> Option<Self> {
        let shards = cluster
            .driver()
            .and_then(|driver| driver.shards().borrow().clone());
        Some(Self {
            ours: store.replica()?,
            alive: alive(cluster).await,
            shards,
            scope: store.own_scope(),
        })
    }

    /// Returns true if both give this node the same work.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let shards = |share: &Self| share.shards.as_ref().map(Arc::as_ptr);
        (self.ours, &self.alive, shards(self)) == (other.ours, &other.alive, shards(other))
    }

    /// Returns true if this node is responsible for an entity.
    pub(crate) fn includes(&self, id: &EntityId) -> bool {
        self.scope.as_ref().is_none_or(|scope| scope.may_write(id))
            && self.is_chosen(id.partition(), id.key())
    }

    fn is_chosen(&self, partition: PartitionId, key: &str) -> bool {
        let Some(map) = &self.shards else {
            return is_chosen(self.ours, &self.alive, key);
        };
        // A former owner refuses writes while it releases, so it works only if no owner can.
        let mut replicas = map.replicas(partition);
        let is_owner = |store: &_| map.layout.is_owner(*store, partition);
        if replicas.iter().any(is_owner) {
            replicas.retain(is_owner);
        }
        let id = |store: &Uuid| ReplicaId::from_bytes(store.into_bytes());
        let alive: Vec<ReplicaId> = replicas.iter().map(id).collect();
        replicas.contains(&map.local) && is_chosen(id(&map.local), &alive, key)
    }
}

/// Returns true if `ours` is the node that is responsible for `key`, among the nodes in `alive`.
/// This is rendezvous hashing: all nodes with the same list choose the same node, and when a node
/// goes, only its keys move to others.
pub(crate) fn is_chosen(ours: ReplicaId, alive: &[ReplicaId], key: &str) -> bool {
    let weight = |replica: ReplicaId| {
        let mut bytes = replica.as_bytes().to_vec();
        bytes.extend_from_slice(key.as_bytes());
        (short_hash(&bytes), replica)
    };
    let chosen = alive.iter().max_by_key(|replica| weight(**replica));
    chosen.is_none_or(|chosen| *chosen == ours)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{collections::BTreeSet, sync::Mutex};

    use grapevine_cluster::{ShardNode, driver::Driver};
    use grapevine_crdt::raw::{Dot, Seq, Timestamp};
    use grapevine_model::{FeatureSet, Layout, LayoutId, LayoutMember, PartitionSet};

    use grapevine_cluster::MemberStatus;

    use super::*;

    #[test]
    fn exactly_one_live_member_is_chosen_for_each_contact() {
        let alive = [1, 2, 3].map(|number| ReplicaId::from_bytes([number; 16]));
        let mut chosen = [0; 3];
        for number in 0..300 {
            let key = format!("contact {number}");
            let winners: Vec<usize> = (0..3)
                .filter(|index| is_chosen(alive[*index], &alive, &key))
                .collect();
            assert_eq!(winners.len(), 1, "{key}");
            chosen[winners[0]] += 1;
        }
        assert!(chosen.iter().all(|count| *count > 50), "{chosen:?}");
    }

    /// Returns the stores that are chosen for `key`. 1 and 2 own partition 0, and 3 owned it.
    fn chosen_stores(up: &[u128], key: &str) -> Vec<u128> {
        let member = |store| LayoutMember {
            store: Uuid::from_u128(store),
            name: String::new(),
            zone: String::new(),
            weight: 100,
        };
        let layout = Arc::new(Layout {
            replication_factor: 2,
            members: [1, 2, 3, 4].map(member).into(),
            owners: vec![vec![0, 1]],
            accepted_loss: PartitionSet::EMPTY,
        });
        let ours = ReplicaId::from_bytes([1; 16]);
        let id = LayoutId {
            time: Timestamp::ZERO,
            dot: Dot::new(ours, Seq::new(1)),
        };
        let node = |store: u128| ShardNode {
            name: String::new(),
            peer: String::new(),
            is_up: up.contains(&store),
            condition: grapevine_model::Condition::Healthy,
            is_evicted: false,
            layout: Some(id),
            present: if store < 4 {
                PartitionSet::USER
            } else {
                PartitionSet::EMPTY
            },
            bootstrapping: PartitionSet::EMPTY,
            releasing: PartitionSet::EMPTY,
        };
        let is_chosen = |local: &u128| {
            let shards = Some(Arc::new(ShardMap {
                id,
                layout: Arc::clone(&layout),
                local: Uuid::from_u128(*local),
                replica_features: FeatureSet::ALL,
                nodes: [1, 2, 3, 4]
                    .map(|number| (Uuid::from_u128(number), node(number)))
                    .into(),
            }));
            let alive = Vec::new();
            WorkShare {
                ours,
                alive,
                shards,
                scope: None,
            }
            .is_chosen(PartitionId::new(0), key)
        };
        up.iter().copied().filter(is_chosen).collect()
    }

    #[test]
    fn with_a_layout_exactly_one_live_replica_is_chosen_and_owners_come_first() {
        let keys = || (0..50).map(|number| format!("key {number}"));
        let chosen = |up: &[u128]| -> BTreeSet<Vec<u128>> {
            keys().map(|key| chosen_stores(up, &key)).collect()
        };
        assert_eq!(chosen(&[1, 2, 3, 4]), [vec![1], vec![2]].into());
        assert_eq!(chosen(&[2, 3, 4]), [vec![2]].into());
        assert_eq!(chosen(&[3, 4]), [vec![3]].into());
        assert_eq!(chosen(&[4]), [vec![]].into());
    }

    /// A cluster with the given live members.
    #[derive(Default)]
    pub(crate) struct Alive(Mutex<Vec<ReplicaId>>);

    impl Alive {
        pub(crate) fn set(&self, alive: Vec<ReplicaId>) {
            *self.0.lock().expect("no holder of the lock panics") = alive;
        }
    }

    #[async_trait::async_trait]
    impl MemberView for Alive {
        fn driver(&self) -> Option<&Driver> {
            None
        }

        async fn members(&self) -> Vec<MemberStatus> {
            let alive = self.0.lock().expect("no holder of the lock panics").clone();
            let member = |replica| MemberStatus {
                name: String::new(),
                replica,
                http: String::new(),
                peer: String::new(),
                version: String::new(),
                features: FeatureSet::ALL,
                secret_fingerprints: Vec::new(),
                leaf: false,
                ephemeral: false,
                alive: true,
                agrees: true,
                lag: None,
                last_heard: None,
                clock_offset_ms: None,
                condition: None,
                route: grapevine_cluster::Route::Direct,
                transfer: grapevine_cluster::TransferStatus::default(),
            };
            alive.into_iter().map(member).collect()
        }
    }
}
