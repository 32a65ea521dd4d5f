//! The stores that can confirm a write in a cluster without a layout, where each has all data.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_api::WriteConcern;
use grapevine_cluster::{MemberList, driver::Driver};
use grapevine_data::ServiceError;
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_util::mutex::lock;
use uuid::Uuid;

use crate::{LocalReplicas, ReplicaCopies, Routes};

impl LocalReplicas {
    /// Returns the stores that can confirm a write: all hubs that are not ephemeral, and this node.
    fn confirming_stores(&self) -> Result<Arc<BTreeSet<Uuid>>, ServiceError> {
        let store = &self.local.store;
        let snapshot = store.snapshot();
        let change_count = snapshot
            .state()
            .partition(PartitionId::member_list())
            .change_count;
        let mut cached = lock(&self.confirming_stores);
        if let Some((_, stores)) = cached.as_ref().filter(|(at, _)| *at == change_count) {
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
        *cached = Some((change_count, Arc::clone(&stores)));
        Ok(stores)
    }
}

impl ReplicaCopies for LocalReplicas {
    fn copies(&self) -> Result<usize, ServiceError> {
        Ok(self.confirming_stores()?.len())
    }

    /// Each member has all partitions.
    fn trusts_reports(&self) -> bool {
        true
    }

    fn extra_copies(&self) -> usize {
        let node = self.local.cluster.driver().map(Driver::local);
        usize::from(node.is_some_and(|node| node.is_leaf || node.ephemeral))
    }

    fn live_copies(&self, _: PartitionSet) -> Option<usize> {
        let driver = self.local.cluster.driver()?;
        let conditions = driver.peers.conditions();
        if self.local.is_leaf() {
            // Only the hub of a leaf knows the other hubs.
            return (conditions.len() == 1).then_some(1);
        }
        let relayed: BTreeSet<Uuid> = driver.topology.overlay_hubs().values().copied().collect();
        let is_live = |store: &&Uuid| match conditions.get(*store) {
            Some(condition) => condition.can_commit(),
            None => relayed.contains(*store),
        };
        Some(
            self.confirming_stores()
                .ok()?
                .iter()
                .filter(is_live)
                .count(),
        )
    }

    /// A node that is cut off accepts every write, and says afterwards that it is not confirmed.
    fn check_concern(&self, _: WriteConcern, _: PartitionSet) -> Result<(), ServiceError> {
        Ok(())
    }

    fn stores(&self, partitions: PartitionSet) -> Result<Routes, ServiceError> {
        Ok(self
            .confirming_stores()?
            .iter()
            .map(|store| (*store, partitions))
            .collect())
    }

    fn sources(&self, partitions: PartitionSet) -> Result<Routes, ServiceError> {
        // A first layout may have moved a partition a moment ago.
        self.local.store.snapshot().require(partitions)?;
        Ok(Routes::new())
    }

    fn check_can_confirm(&self) -> Result<(), ServiceError> {
        Ok(())
    }
}
