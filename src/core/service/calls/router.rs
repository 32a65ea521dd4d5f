//! Chooses the replica that serves a partition for this coordinator.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use grapevine_cluster::{
    METERED_WITH_LAYOUT, ShardMap,
    calls::{Call, CallClient, CallError, Callee, EndpointId},
    driver::Driver,
};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_positions::KnownCut;
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    counts::CallCounts,
    request::UnknownVector,
    suspects::{MapChange, Suspects},
};
use crate::ServiceError;

/// The replicas that serve the partitions of a request, each with its partitions.
pub(crate) type Routes = BTreeMap<Uuid, PartitionSet>;

/// Chooses replicas, and has the connections to them.
pub(crate) struct Router {
    pub(crate) client: Option<CallClient>,
    shards: watch::Receiver<Option<Arc<ShardMap>>>,
    pub(crate) known: Arc<KnownCut>,
    pub(crate) suspects: Suspects,
    pub(crate) map_change: MapChange,
    pub(crate) counts: CallCounts,
}

impl Router {
    /// Without a driver, the node has no peers and no layout.
    pub(crate) fn new(driver: Option<&Driver>, known: Arc<KnownCut>) -> Self {
        if let Some(driver) = driver {
            known.set_driver(driver);
        }
        Self {
            known,
            client: driver.map(|driver| CallClient::new(driver.clone(), EndpointId::Replicas)),
            shards: driver.map_or_else(|| watch::channel(None).1, Driver::shards),
            suspects: Suspects::default(),
            map_change: MapChange::default(),
            counts: CallCounts::default(),
        }
    }

    /// Returns true if the cluster has a layout. That never changes back.
    pub(crate) fn is_sharded(&self) -> bool {
        self.shards.borrow().is_some()
    }

    /// Returns the shard map; `None` without a layout.
    pub(crate) fn map(&self) -> Option<Arc<ShardMap>> {
        self.shards.borrow().clone()
    }

    /// Returns a channel that changes with the shard map.
    pub(crate) fn changes(&self) -> watch::Receiver<Option<Arc<ShardMap>>> {
        self.shards.clone()
    }

    /// Returns the replicas of a partition in the order in which a request tries them. The
    /// source of the known vector comes first, until the preferred replica has caught up with it.
    pub(crate) fn candidates(&self, partition: PartitionId) -> Vec<Uuid> {
        let Some(map) = self.map() else {
            return Vec::new();
        };
        let mut replicas = map.replicas(partition);
        let source = self.known.source(partition);
        let condition = |store| map.nodes[store].condition;
        if let Some(index) = replicas.iter().position(|replica| Some(*replica) == source)
            && condition(&replicas[index]) == condition(&replicas[0])
        {
            replicas[..=index].rotate_right(1);
        }
        replicas
    }

    /// Chooses one replica for each of `partitions`.
    pub(crate) fn route(&self, partitions: PartitionSet) -> Result<Routes, ServiceError> {
        let mut routes = Routes::new();
        for partition in partitions.iter() {
            let replica = self.candidates(partition).into_iter().next();
            let replica = replica.ok_or_else(|| self.no_replica(partition))?;
            routes.entry(replica).or_default().insert(partition);
        }
        Ok(routes)
    }

    /// Chooses the first replica for each of `partitions` that has one.
    pub(crate) fn reachable_routes(&self, partitions: PartitionSet) -> Routes {
        let mut routes = Routes::new();
        for partition in partitions.iter() {
            if let Some(replica) = self.candidates(partition).first() {
                routes.entry(*replica).or_default().insert(partition);
            }
        }
        routes
    }

    /// Returns the reason why this node cannot take part in its sharded cluster, if there is one.
    pub(crate) fn link_fault(&self) -> Option<String> {
        let is_metered = self.client.as_ref().is_some_and(CallClient::is_metered);
        (is_metered && self.is_sharded()).then(|| METERED_WITH_LAYOUT.to_owned())
    }

    /// Returns the error for a partition that no replica serves. It names the owners.
    pub(crate) fn no_replica(&self, partition: PartitionId) -> ServiceError {
        if let Some(fault) = self.link_fault() {
            return ServiceError::NoReplica(fault);
        }
        let owners = self.map().map(|map| map.describe_owners(partition));
        ServiceError::NoReplica(format!(
            "no replica of partition {partition} can be reached over a direct link; its owners are {}",
            owners.unwrap_or_default()
        ))
    }

    /// Sends a call to the member with this store, and counts it.
    pub(super) async fn send<C: Call>(
        &self,
        store: Uuid,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallError<C::Error>> {
        let map = self.map();
        let node = callee(map.as_deref(), store);
        let response = match &self.client {
            Some(client) => client.call(node, call, within).await,
            None => Err(CallError::NotRun("this node has no peers".to_owned())),
        };
        self.counts.sent.inc();
        if let Err(CallError::NotRun(_) | CallError::NoResponse(_)) = response {
            self.counts.failed.inc();
        }
        response
    }

    /// Puts the name of the member in front of the reason why it gave no result.
    pub(super) fn describe(
        &self,
        store: Uuid,
        error: CallError<UnknownVector>,
    ) -> CallError<ServiceError> {
        let map = self.map();
        let name = callee(map.as_deref(), store).name;
        match error {
            CallError::NotRun(why) => CallError::NotRun(format!("{name}: {why}")),
            CallError::NoResponse(why) => CallError::NoResponse(format!("{name}: {why}")),
            CallError::Failed(UnknownVector) => {
                CallError::NotRun(format!("{name}: it cannot read a version vector"))
            }
        }
    }
}

fn callee(map: Option<&ShardMap>, store: Uuid) -> Callee<'_> {
    let node = map.and_then(|map| map.nodes.get(&store));
    let name = node.map_or("a member", |node| &node.name);
    let peer = node.map_or("", |node| &node.peer);
    Callee { name, store, peer }
}
