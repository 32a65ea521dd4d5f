//! The call that asks a member for its partitions, its disk space and its links.

use std::{fmt::Debug, sync::Arc, time::Duration};

use derive_more::Constructor;
use grapevine_cluster::{
    ClusterControl, Route,
    calls::{Call, Handler},
};
use grapevine_data::ServiceError;
use grapevine_model::{LayoutId, PartitionId, PartitionSet};
use grapevine_requests::{Calls, ServiceCall, ServiceCallError};
use grapevine_store::Store;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Asks a member for its [`Capacity`].
#[derive(Debug, Serialize, Deserialize)]
pub struct CapacityCall;

/// The facts about one member that a rebalance needs.
#[derive(Debug, Serialize, Deserialize)]
pub struct Capacity {
    /// The partitions of user data that it has in full.
    pub present: PartitionSet,
    /// The layout that it has stored.
    pub layout: Option<LayoutId>,
    /// The bytes of the rows of each partition, by its last census; empty before the first one.
    row_bytes: Vec<u64>,
    /// The space that its data file has or can get; `None` if that is not known.
    total_bytes: Option<u64>,
    /// The reason why it refuses writes, if it does.
    pub write_fault: Option<String>,
    /// The names of the members that it reaches only through others.
    pub relayed: Vec<String>,
}

impl Capacity {
    /// Estimates the disk space of one partition. Pages and indexes add a quarter at least.
    #[must_use]
    pub fn disk_bytes(&self, partition: PartitionId) -> u64 {
        let rows = self.row_bytes.get(partition.index());
        rows.map_or(0, |rows| rows.saturating_add(rows / 4))
    }

    /// Estimates the space for further partitions. A file does not shrink after a release, so its
    /// free pages count.
    #[must_use]
    pub fn available_bytes(&self) -> Option<u64> {
        let used = self
            .present
            .iter()
            .map(|partition| self.disk_bytes(partition));
        Some(used.fold(self.total_bytes?, u64::saturating_sub))
    }
}

impl Call for CapacityCall {
    const NAME: &'static str = "capacity";
    type Response = Capacity;
    type Error = ServiceError;
}

impl ServiceCall for CapacityCall {}

/// Asks the members for their [`Capacity`], and responds for this node.
#[derive(Constructor)]
pub struct Capacities {
    store: Store,
    cluster: Arc<dyn ClusterControl>,
    calls: Arc<Calls>,
}

impl Capacities {
    /// Returns the capacity of the member with this store, and waits at most `within` for it.
    pub async fn ask(&self, store: Uuid, within: Duration) -> Result<Capacity, ServiceCallError> {
        self.calls.call(self, store, CapacityCall, within).await
    }
}

impl Handler<CapacityCall> for Capacities {
    async fn handle(&self, _: CapacityCall) -> Result<Capacity, ServiceError> {
        // A layout needs links between all members. The caller asks again until they are there.
        if let Some(driver) = self.cluster.driver() {
            driver.topology.request_full_mesh().await;
        }
        let members = self.cluster.members().await.into_iter();
        let relayed =
            members.filter(|member| member.alive && matches!(member.route, Route::Relayed(_)));
        let snapshot = self.store.snapshot();
        Ok(Capacity {
            present: snapshot.state().whole().intersection(PartitionSet::USER),
            layout: snapshot.state().layout().map(|stored| stored.id),
            row_bytes: self.cluster.partition_bytes(),
            total_bytes: self.store.capacity_bytes(),
            write_fault: self.store.write_fault(),
            relayed: relayed.map(|member| member.name).collect(),
        })
    }
}
