//! A node with its servers for clients: HTTP, and Redis if the settings ask for it.

use std::{net::SocketAddr, ops::Deref, sync::Arc};

use grapevine_cluster::transport::NetworkSwitch;
use grapevine_config::NodeConfig;
use grapevine_http as http;
use grapevine_server::{Tls, max_connections};
use grapevine_util::{
    clock::{SystemClock, WallClock},
    future::BoxFuture,
};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{addresses::Addresses, running::prepare};
use crate::{NodeCore, NodeError, create_own_certificate, leaf::websocket};

/// A running node that serves clients. Stop it with [`Self::shutdown`].
#[derive(Debug)]
pub struct Node {
    core: NodeCore,
    servers: Vec<JoinHandle<()>>,
    /// Stops the servers. They finish the requests that they have accepted.
    stopping: CancellationToken,
    http_addr: SocketAddr,
    redis_addr: Option<SocketAddr>,
}

impl Node {
    /// Binds the addresses, opens the store and serves requests. Waits for another node only to
    /// use an invitation.
    pub async fn start(config: NodeConfig) -> Result<Self, NodeError> {
        Self::start_with_clock(config, Arc::new(SystemClock)).await
    }

    /// The same as [`Self::start`], with `clock` as the wall clock.
    pub fn start_with_clock(
        config: NodeConfig,
        clock: Arc<dyn WallClock>,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::bind_and_start(
            config,
            clock,
            NetworkSwitch::default(),
        ))
    }

    /// The same as [`Self::start`], with a `switch` that can cut the node off from its peers.
    pub fn start_with_switch(
        config: NodeConfig,
        switch: NetworkSwitch,
    ) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::bind_and_start(config, Arc::new(SystemClock), switch))
    }

    async fn bind_and_start(
        mut config: NodeConfig,
        clock: Arc<dyn WallClock>,
        switch: NetworkSwitch,
    ) -> Result<Self, NodeError> {
        prepare(&mut config).await?;
        // A listener is never idle, so listeners must not get all connections.
        config.max_listeners = config.max_listeners.min(max_connections() * 15 / 16);
        let tls = tls(&config)?;
        let mut bound = Addresses::bind(&config)?;
        bound.peers.switch = switch;
        let http_addr = bound.http_addr;
        let redis_addr = bound.redis_addr;
        let core = NodeCore::start(&config, bound.peers, Some(http_addr), clock).await?;

        let stopping = CancellationToken::new();
        let mut servers = Vec::new();
        if let Some(listener) = bound.redis {
            let tls = tls.clone();
            let stopping = stopping.clone();
            servers.extend(core.features.serve_redis(listener, tls, stopping));
        }
        let (state, mut routes) = core.http_parts();
        routes.push(websocket::routes(&core.node));
        let has_own_certificate = config.uses_own_certificate();
        let mut state = state
            .allowing(config.cors_origins)
            .trusting(config.trusted_proxies);
        state.tls = tls;
        state.has_own_certificate = has_own_certificate;
        state.is_open_on_purpose = config.insecure || config.is_playground;
        let serving = http::serve(bound.http, state, routes, stopping.clone());
        servers.push(tokio::spawn(serving));
        tracing::info!(
            name = core.name(),
            http = %http_addr,
            redis = redis_addr.map(display),
            peer = %core.peer_addr(),
            replica = core.store().replica().map(display),
            cache_mib = config.cache_mib,
            "the node is running"
        );
        Ok(Self {
            core,
            servers,
            stopping,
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
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.core.announce_stop();
            self.stopping.cancel();
            for server in self.servers {
                let _panicked = server.await;
            }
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

/// Opens the certificate that the settings name, or else that of the node, if it needs one.
fn tls(config: &NodeConfig) -> Result<Option<Arc<Tls>>, NodeError> {
    let tls = match (&config.tls_cert, &config.tls_key) {
        (Some(cert), Some(key)) => Tls::open(cert, key)?,
        _ if config.uses_own_certificate() => {
            create_own_certificate(config)?;
            let setup = config.setup();
            Tls::open(&setup.certificate(), &setup.certificate_key())?
        }
        _ => return Ok(None),
    };
    Ok(Some(Arc::new(tls)))
}
