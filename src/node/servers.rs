//! The servers for clients: HTTP, and Redis if the settings ask for it.

use std::{
    io,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle, Runtime},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use crate::{
    clock::WallClock,
    cluster::ClusterView,
    config::NodeConfig,
    http::{self, HttpLimits, HttpState},
    lease::Leasing,
    redis::{self, RedisLimits, RedisState},
    secret::Keyring,
    server::{Tls, TlsError, max_connections},
    service::{Checkpoints, Service, ServiceOptions},
    store::Store,
};

/// Opens the TLS certificate, if the settings name one.
pub(super) fn tls(config: &NodeConfig) -> Result<Option<Arc<Tls>>, TlsError> {
    let (Some(cert), Some(key)) = (&config.tls_cert, &config.tls_key) else {
        return Ok(None);
    };
    Tls::open(cert, key).map(|tls| Some(Arc::new(tls)))
}

/// The running servers.
pub(super) struct Servers {
    stopping: CancellationToken,
    running: Vec<JoinHandle<()>>,
}

/// The listener for Redis clients, and the metrics of its server.
pub(super) type RedisListener = (TcpListener, Arc<redis::Meter>);

impl Servers {
    /// Starts the servers on their listeners.
    pub(super) fn start(
        config: NodeConfig,
        (http, redis): (TcpListener, Option<RedisListener>),
        service: Service,
        tls: Option<Arc<Tls>>,
    ) -> Self {
        let stopping = CancellationToken::new();
        let service = Arc::new(service);
        let mut running = Vec::new();
        if let Some((listener, meter)) = redis {
            let state = RedisState {
                service: Arc::clone(&service),
                limits: RedisLimits::from(&config),
                tls: tls.clone(),
                meter,
            };
            let stopped = stopping.clone().cancelled_owned();
            running.push(redis_runtime().spawn(redis::serve(listener, state, stopped)));
        }
        let state = HttpState::new(service, HttpLimits::from(&config))
            .allowing(config.cors_origins)
            .trusting(config.trusted_proxies)
            .spooling_in(config.data);
        let state = match tls {
            Some(tls) => state.with_tls(tls),
            None => state,
        };
        let stopped = stopping.clone().cancelled_owned();
        running.push(tokio::spawn(http::serve(http, state, stopped)));
        Self { stopping, running }
    }

    /// Stops the servers. They finish the requests that they have accepted.
    pub(super) async fn stop(self) {
        self.stopping.cancel();
        for running in self.running {
            let _panicked = running.await;
        }
    }
}

/// Returns the threads that serve Redis clients: one for every two processors. A command is so short that more threads
/// would mostly wake each other. And a long command delays neither HTTP clients nor peers.
fn redis_runtime() -> Handle {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        let processors = available_parallelism().map_or(1, usize::from);
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(processors.div_ceil(2));
        builder.thread_name("redis-worker").enable_all().build()
    });
    match &*RUNTIME {
        Ok(runtime) => runtime.handle().clone(),
        Err(error) => {
            tracing::warn!(%error, "Redis clients share the threads of the other clients");
            Handle::current()
        }
    }
}

/// Makes the service of a node.
pub(super) fn service(
    config: &NodeConfig,
    store: Store,
    cluster: Arc<dyn ClusterView>,
    keyring: Keyring,
    clock: Arc<dyn WallClock>,
    (checkpoints, leasing): (Arc<Checkpoints>, Leasing),
) -> Service {
    let options = ServiceOptions {
        clock,
        checkpoints: Some(checkpoints),
        leasing: Some(leasing),
        peers: Some(keyring),
        // A listener is never idle, so listeners must not get all connections.
        max_listeners: config.max_listeners.min(max_connections() * 15 / 16),
        ..ServiceOptions::from(config)
    };
    Service::new(store, cluster, options)
}
