//! A node with its servers for clients: HTTP, and Redis if the settings ask for it.

use std::{
    io,
    net::SocketAddr,
    ops::Deref,
    sync::{Arc, LazyLock},
    thread::available_parallelism,
};

use grapevine_carddav::CardDav;
use grapevine_config::NodeConfig;
use grapevine_http as http;
use grapevine_http::{HttpLimits, HttpState};
use grapevine_redis as redis;
use grapevine_redis::{RedisLimits, RedisState};
use grapevine_server::{Tls, TlsError, max_connections};
use grapevine_util::{
    clock::{SystemClock, WallClock},
    future::BoxFuture,
};
use tokio::{
    net::TcpListener,
    runtime::{Handle, Runtime},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

use super::{NodeCore, NodeError, addresses::Addresses, view::ExportMetrics};

/// A running node that serves clients. Stop it with [`Self::shutdown`].
#[derive(Debug)]
pub struct Node {
    core: NodeCore,
    servers: Servers,
    http_addr: SocketAddr,
    redis_addr: Option<SocketAddr>,
}

impl Node {
    /// Binds the addresses, opens the store and serves requests. Waits for no other node.
    pub async fn start(config: NodeConfig) -> Result<Self, NodeError> {
        Self::start_with_clock(config, Arc::new(SystemClock)).await
    }

    /// The same as [`Self::start`], with `clock` as the wall clock.
    pub fn start_with_clock(
        config: NodeConfig,
        clock: Arc<dyn WallClock>,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::bind_and_start(config, clock))
    }

    async fn bind_and_start(
        mut config: NodeConfig,
        clock: Arc<dyn WallClock>,
    ) -> Result<Self, NodeError> {
        config.validate()?;
        // A listener is never idle, so listeners must not get all connections.
        config.max_listeners = config.max_listeners.min(max_connections() * 15 / 16);
        let tls = tls(&config)?;
        let Addresses {
            peers,
            http,
            redis,
            http_addr,
            redis_addr,
        } = Addresses::bind(&config).await?;
        let redis = redis.map(|it| (it, Arc::new(redis::Meter::new(redis::command_names()))));
        let metrics = redis.as_ref().map(|(_, meter)| -> ExportMetrics {
            let meter = Arc::clone(meter);
            Box::new(move |out| meter.measure(out))
        });
        let core = NodeCore::start(&config, peers, Some(http_addr), metrics, clock).await?;
        let servers = Servers::start(config, (http, redis), &core, tls);
        tracing::info!(
            name = core.name(),
            http = %http_addr,
            redis = redis_addr.map(display),
            peer = %core.peer_addr(),
            replica = core.store().replica().map(display),
            "the node is running"
        );
        Ok(Self {
            core,
            servers,
            http_addr,
            redis_addr,
        })
    }

    /// The address on which it serves HTTP.
    #[must_use]
    pub const fn http_addr(&self) -> SocketAddr {
        self.http_addr
    }

    /// The address on which it serves Redis clients, if it does.
    #[must_use]
    pub const fn redis_addr(&self) -> Option<SocketAddr> {
        self.redis_addr
    }

    /// Stops the node: the servers finish the accepted requests, sync sends the committed writes,
    /// and the store closes its files.
    #[must_use]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async {
            self.servers.stop().await;
            self.core.shutdown().await;
        })
    }
}

impl Deref for Node {
    type Target = NodeCore;

    fn deref(&self) -> &NodeCore {
        &self.core
    }
}

/// Opens the TLS certificate, if the settings name one.
fn tls(config: &NodeConfig) -> Result<Option<Arc<Tls>>, TlsError> {
    let (Some(cert), Some(key)) = (&config.tls_cert, &config.tls_key) else {
        return Ok(None);
    };
    Tls::open(cert, key).map(|tls| Some(Arc::new(tls)))
}

/// The running servers.
#[derive(Debug)]
struct Servers {
    stopping: CancellationToken,
    running: Vec<JoinHandle<()>>,
}

/// The listener for Redis clients, and the metrics of its server.
type RedisListener = (TcpListener, Arc<redis::Meter>);

impl Servers {
    /// Starts the servers on their listeners.
    fn start(
        config: NodeConfig,
        (http, redis): (TcpListener, Option<RedisListener>),
        core: &NodeCore,
        tls: Option<Arc<Tls>>,
    ) -> Self {
        let service = &core.service;
        let stopping = CancellationToken::new();
        let mut running = Vec::new();
        if let Some((listener, meter)) = redis {
            let state = RedisState {
                service: Arc::clone(&core.redis),
                limits: RedisLimits::from(&config),
                tls: tls.clone(),
                meter,
            };
            running.push(redis_runtime().spawn(redis::serve(listener, state, stopping.clone())));
        }
        let state = HttpState::new(Arc::clone(service), HttpLimits::from(&config))
            .allowing(config.cors_origins)
            .trusting(config.trusted_proxies)
            .spooling_in(config.data);
        let state = match tls {
            Some(tls) => state.with_tls(tls),
            None => state,
        };
        let routes = vec![
            grapevine_contacts::http::routes(Arc::clone(&core.contacts)),
            grapevine_carddav::http::routes(Arc::new(CardDav::new(
                Arc::clone(service),
                config.merge_cards,
            ))),
            grapevine_lease::http::routes(Arc::clone(&core.leases)),
            grapevine_web::http::routes(),
        ];
        running.push(tokio::spawn(http::serve(
            http,
            state,
            routes,
            stopping.clone(),
        )));
        Self { stopping, running }
    }

    /// Stops the servers. They finish the requests that they have accepted.
    async fn stop(self) {
        self.stopping.cancel();
        for running in self.running {
            let _panicked = running.await;
        }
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
