//! Connects the Redis protocol to the node.

use std::{
    io,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use grapevine_config::NodeConfig;
use grapevine_redis::{Meter, RedisLimits, RedisService, RedisState};
use grapevine_server::Tls;
use grapevine_service::{FeatureCalls, Service};
use tokio::{
    net::TcpListener,
    runtime::{Handle, Runtime},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

/// Redis on one node.
pub(super) struct Redis {
    service: Arc<RedisService>,
    /// The metrics of the server; `None` if the node listens for no Redis clients.
    meter: Option<Arc<Meter>>,
}

pub(super) fn meter() -> Arc<Meter> {
    Arc::new(Meter::new(grapevine_redis::command_names()))
}

impl Redis {
    pub(super) fn new(service: &Arc<Service>, meter: Option<Arc<Meter>>) -> Self {
        let service = Arc::new(RedisService::new(Arc::clone(service)));
        Self { service, meter }
    }

    /// Returns the responder for other nodes, which ask for the keys and subscribers of this one.
    pub(super) fn calls(&self) -> Arc<dyn FeatureCalls> {
        self.service.clone()
    }

    pub(super) fn serve(
        &self,
        listener: TcpListener,
        config: &NodeConfig,
        tls: Option<Arc<Tls>>,
        stopping: CancellationToken,
    ) -> Option<JoinHandle<()>> {
        let state = RedisState {
            service: Arc::clone(&self.service),
            limits: RedisLimits::from(config),
            tls,
            meter: self.meter.clone()?,
        };
        Some(redis_runtime().spawn(grapevine_redis::serve(listener, state, stopping)))
    }
}

/// Returns the threads that serve Redis clients: one for every two cores. A command is so short
/// that more threads would mostly wake each other. And a long command delays neither HTTP clients
/// nor peers.
fn redis_runtime() -> Handle {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        let processors = available_parallelism().map_or(1, usize::from);
        let mut builder = grapevine_store::runtime_builder();
        builder.worker_threads(processors.div_ceil(2));
        builder.thread_name("redis-worker").build()
    });
    match &*RUNTIME {
        Ok(runtime) => runtime.handle().clone(),
        Err(error) => {
            tracing::warn!(%error, "Redis clients share the threads of the other clients");
            Handle::current()
        }
    }
}
