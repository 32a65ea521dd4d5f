//! Starts and stops the features. Some need to start before the service.

use std::sync::Arc;

use grapevine_cluster::driver::Driver;
use grapevine_config::NodeConfig;
use grapevine_model::{FeatureName, FeatureSet, StoreHooks};
use grapevine_service::{Endpoint, Service, ServiceOptions};
use grapevine_store::Store;
use grapevine_util::clock::WallClock;

use crate::{NodeError, context::NodeContext};

/// Returns the hooks of a store on a node with `features`.
#[must_use]
pub fn store_hooks(features: FeatureSet) -> &'static StoreHooks {
    #[cfg(feature = "contacts")]
    if features.contains(FeatureName::Contacts) {
        return grapevine_contacts::STORE_HOOKS;
    }
    StoreHooks::CORE
}

/// Adds the hooks by which the service calls the features.
pub(crate) fn add_hooks(features: FeatureSet, options: &mut ServiceOptions) {
    #[cfg(feature = "contacts")]
    if features.contains(FeatureName::Contacts) {
        options.features.push(grapevine_contacts::FEATURE);
    }
    #[cfg(feature = "carddav")]
    if features.contains(FeatureName::CardDav) {
        options.features.push(grapevine_carddav::FEATURE);
    }
    #[cfg(feature = "redis")]
    if features.contains(FeatureName::Redis) {
        options.features.push(grapevine_redis::FEATURE);
    }
}

/// The parts of the features that exist before the service.
pub(crate) struct StartingFeatures {
    #[cfg(feature = "lease")]
    leasing: Option<grapevine_lease::Leasing>,
}

/// The features of a running node. A field is `None` if the node does not use its feature.
#[derive(Default)]
pub(crate) struct RunningFeatures {
    #[cfg(feature = "contacts")]
    pub(crate) contacts: Option<Arc<grapevine_contacts::Contacts>>,
    #[cfg(feature = "lease")]
    pub(crate) leases: Option<Arc<grapevine_lease::Leases>>,
    #[cfg(feature = "redis")]
    redis: Option<Arc<grapevine_redis::RedisService>>,
}

impl StartingFeatures {
    /// After an error, the driver is stopped.
    pub(crate) async fn start(
        config: &NodeConfig,
        store: &Store,
        driver: &Driver,
        clock: &Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        let has_leases = config.features.contains(FeatureName::Lease);
        if !has_leases {
            // Calls about leases then fail at once, and do not wait for a timeout.
            drop(
                driver
                    .calls
                    .take_incoming(grapevine_cluster::calls::EndpointId::Leases),
            );
        }
        Ok(Self {
            #[cfg(feature = "lease")]
            leasing: if has_leases {
                Some(grapevine_lease::start(config, store, driver, clock).await?)
            } else {
                None
            },
        })
    }

    /// Starts the parts that use the service.
    pub(crate) fn finish(self, node: &NodeContext, service: &Arc<Service>) -> RunningFeatures {
        let config = &node.config;
        let mut running = RunningFeatures::default();
        #[cfg(feature = "contacts")]
        if config.features.contains(FeatureName::Contacts) {
            running.contacts = Some(super::contacts::open(config, service));
            node.spawn_worker(grapevine_contacts::ContactGroupNameWorker::new(
                service.clone(),
            ));
        }
        #[cfg(feature = "lease")]
        if let Some(leasing) = self.leasing {
            let leases = grapevine_lease::Leases::new(Arc::clone(service), leasing);
            running.leases = Some(Arc::new(leases));
        }
        #[cfg(feature = "redis")]
        if config.features.contains(FeatureName::Redis) {
            let redis = grapevine_redis::open(Arc::clone(service), config);
            if config.redis.is_some() {
                let meter = redis.meter();
                let export = Box::new(move |out: &mut _| meter.measure(out));
                node.feature_metrics.get_or_init(|| export);
            }
            running.redis = Some(redis);
        }
        running
    }
}

impl RunningFeatures {
    /// Returns the calls that the features serve beside those of the service.
    pub(crate) fn endpoint(&self) -> Endpoint {
        let mut endpoint = Endpoint::default();
        #[cfg(feature = "redis")]
        if let Some(redis) = &self.redis {
            redis.register_calls(&mut endpoint);
        }
        endpoint
    }

    /// Serves Redis clients on `listener` until `stopping` is cancelled.
    pub(crate) fn serve_redis(
        &self,
        listener: tokio::net::TcpListener,
        tls: Option<Arc<grapevine_server::Tls>>,
        stopping: tokio_util::sync::CancellationToken,
    ) -> Option<tokio::task::JoinHandle<()>> {
        #[cfg(feature = "redis")]
        if let Some(redis) = self.redis.clone() {
            let runtime = super::redis::runtime();
            let task = grapevine_redis::serve(&runtime, redis, listener, tls, stopping);
            return Some(task);
        }
        None
    }

    /// Stops what still uses the connections to other nodes. The workers are stopped earlier.
    pub(crate) async fn shutdown(&self) {
        #[cfg(feature = "lease")]
        if let Some(leases) = &self.leases {
            leases.leasing().shutdown().await;
        }
    }
}
