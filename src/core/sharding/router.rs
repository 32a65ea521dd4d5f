//! Chooses the replica that serves a partition for this coordinator.
//!
//! The router prefers an owner to a former owner, and then itself, its own zone, and the order of
//! the layout. Each node announces its own health, because only it can tell a slow disk from a slow
//! request.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::{LEAF_WITH_LAYOUT, ShardMap, driver::Driver};
use grapevine_data::{ServiceError, Write};
use grapevine_model::{FeatureName, PartitionId, PartitionSet};
use grapevine_positions::KnownCut;
use grapevine_requests::{LocalNode, Routes, ShardMaps};
use grapevine_telemetry::metrics::Exposition;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;
use uuid::Uuid;

use crate::{
    health::measure_sharding,
    suspects::{MapChange, Suspects},
};

/// The time that coordinators get to hear that a replica stops, before it refuses their
/// connections.
const STOP_NOTICE: Duration = Duration::from_millis(100);

/// Chooses replicas by the shard map, and by their recent failures.
pub struct Router {
    shards: ShardMaps,
    is_leaf: bool,
    pub(crate) known: Arc<KnownCut>,
    pub(crate) suspects: Suspects,
    pub(crate) map_change: MapChange,
    pub(crate) read_rounds: Counter,
    pub(crate) forwarded_writes: Counter,
}

impl Router {
    /// Without a driver, the node has no peers and never gets a layout.
    #[must_use]
    pub fn new(local: &LocalNode) -> Self {
        let driver = local.cluster.driver();
        let known = local.checkpoints.positions().known().clone();
        if let Some(driver) = driver {
            known.set_driver(driver);
        }
        Self {
            known,
            shards: driver.map_or_else(|| watch::channel(None).1, Driver::shards),
            is_leaf: local.is_leaf(),
            suspects: Suspects::default(),
            map_change: MapChange::default(),
            read_rounds: Counter::default(),
            forwarded_writes: Counter::default(),
        }
    }

    /// Refuses a transaction whose writes cannot share a commit in every layout.
    pub fn check_transaction<'a>(
        &self,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<(), ServiceError> {
        if !self.is_sharded() {
            return Ok(());
        }
        let partitions: PartitionSet = writes.flat_map(Write::partitions).collect();
        if partitions.len() > 1 {
            return Err(ServiceError::CrossPartition);
        }
        Ok(())
    }

    /// Refuses a request that the owners of partitions must help with, unless all of them have
    /// `feature`. They may lack it if this node has joined since the last rebalance.
    pub fn require_on_owners(&self, feature: FeatureName) -> Result<(), ServiceError> {
        if self
            .map()
            .is_some_and(|map| !map.replica_features.contains(feature))
        {
            return Err(ServiceError::Unavailable(format!(
                "some owners of partitions lack the feature `{}`; start them with a build that has it",
                feature.as_str()
            )));
        }
        Ok(())
    }

    /// Adds the metrics of the layout, and of forwarded requests.
    pub fn measure(&self, out: &mut Exposition) {
        measure_sharding(self.map().as_deref(), out);
        let help = "Rounds of calls that fetched rows from replicas";
        out.count("grapevine_read_rounds", help, self.read_rounds.get());
        let help = "Writes that this node got as a replica";
        out.count(
            "grapevine_forwarded_writes",
            help,
            self.forwarded_writes.get(),
        );
    }

    /// Gives the other coordinators time to hear that this node stops, so that they avoid it.
    pub async fn wait_before_stop(&self) {
        if self.is_sharded() {
            tokio::time::sleep(STOP_NOTICE).await;
        }
    }

    /// Returns true if the cluster has a layout. That never changes back.
    pub fn is_sharded(&self) -> bool {
        self.shards.borrow().is_some()
    }

    /// Returns the shard map; `None` without a layout.
    pub fn map(&self) -> Option<Arc<ShardMap>> {
        self.shards.borrow().clone()
    }

    /// Returns a channel that changes with the shard map.
    pub fn shard_maps(&self) -> ShardMaps {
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
    pub fn link_fault(&self) -> Option<String> {
        (self.is_leaf && self.is_sharded()).then(|| LEAF_WITH_LAYOUT.to_owned())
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
}
