//! A node inside a program.
//!
//! All such nodes run on one runtime of their own. So the program can use any executor, and a drop
//! can wait until the node has stopped.

use std::{
    error::Error,
    fmt,
    net::SocketAddr,
    ops::Deref,
    sync::{
        Arc, LazyLock, Mutex,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    time::Duration,
};

use grapevine_client::Client;
use grapevine_config::{NodeConfig, SettingValues};
use grapevine_http::InProcessApi;
use grapevine_node::{NodeCore, NodeError, runtime_builder};
use grapevine_service::Service;
use tempfile::TempDir;
use tokio::{
    runtime::Runtime,
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// The time that another node has to confirm, and that a new node has to connect.
const RESPONSE_TIME: Duration = Duration::from_secs(2);
/// The longest time for which a shutdown sends writes.
const HANDOVER_TIME: Duration = Duration::from_secs(10);
/// The longest time for which a start waits for the scope of a new leaf.
const SCOPE_TIME: Duration = Duration::from_secs(30);
/// The pause between two checks while a caller waits.
const CHECK_PERIOD: Duration = Duration::from_millis(50);

static RUNTIME: LazyLock<std::io::Result<Runtime>> =
    LazyLock::new(|| runtime_builder().thread_name("grapevine").build());

/// A member of a cluster inside your program. It dereferences to a [`Client`] with all rights.
///
/// A dropped node stops. The drop blocks until its directory and its port are free, and does not
/// wait for other nodes: see [`Self::shutdown`].
pub struct Node {
    parts: Parts,
    task: NodeTask,
    /// The last count of writes that another node is known to have, plus 1.
    synced_count: Arc<AtomicU64>,
}

/// The handles and addresses of a running node.
struct Parts {
    client: Client,
    api: Arc<InProcessApi>,
    service: Arc<Service>,
    seeds: watch::Sender<Vec<String>>,
    config: NodeConfig,
    peer_addr: SocketAddr,
    http_addr: Option<SocketAddr>,
}

/// The task that owns the node. A drop stops it, and waits for its end.
struct NodeTask {
    runtime: &'static Runtime,
    stop: CancellationToken,
    handle: JoinHandle<()>,
    /// The channel closes when the task ends.
    ended: Mutex<mpsc::Receiver<()>>,
}

/// A node cannot start, or a setting is wrong. The message says what to do.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct SetupError(Box<dyn Error + Send + Sync>);

impl SetupError {
    pub(crate) fn new(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self(error.into())
    }
}

impl Node {
    pub(crate) async fn start(
        config: NodeConfig,
        serves_http: bool,
        directory: Option<TempDir>,
    ) -> Result<Self, SetupError> {
        let runtime = RUNTIME.as_ref().map_err(SetupError::new)?;
        let (started, parts) = oneshot::channel();
        let (running, ended) = mpsc::channel();
        let stop = CancellationToken::new();
        let run = run(config, serves_http, started, stop.clone());
        let handle = runtime.spawn(async {
            Box::pin(run).await;
            drop((directory, running));
        });
        let task = NodeTask {
            runtime,
            stop,
            handle,
            ended: Mutex::new(ended),
        };
        let parts = parts
            .await
            .map_err(SetupError::new)?
            .map_err(SetupError::new)?;
        Ok(Self {
            parts,
            task,
            synced_count: Arc::default(),
        })
    }

    /// Returns a client for other tasks. Its calls fail once the node has stopped.
    #[must_use]
    pub fn client(&self) -> Client {
        self.parts.client.clone()
    }

    /// Returns the HTTP API for your own axum application. Its requests need access tokens. It
    /// serves other machines only if your server has TLS, and says so with
    /// [`Encrypted`](crate::Encrypted).
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), grapevine::SetupError> {
    /// let node = grapevine::Node::temporary().await?;
    /// let app = axum::Router::new().nest("/grapevine", node.router());
    /// # Ok(()) }
    /// ```
    pub fn router(&self) -> axum::Router {
        self.parts.api.router()
    }

    /// Like [`Self::router`], but anyone may read and write until the cluster has an access token.
    /// A node whose own [`http`](crate::NodeBuilder::http) port is not on loopback stays closed.
    pub fn open_router(&self) -> axum::Router {
        self.parts.api.open_router()
    }

    /// Returns the address that other nodes can take as their seed.
    #[must_use]
    pub const fn peer_addr(&self) -> SocketAddr {
        self.parts.peer_addr
    }

    /// Returns the address of the HTTP API, if the node serves it.
    #[must_use]
    pub const fn http_addr(&self) -> Option<SocketAddr> {
        self.parts.http_addr
    }

    /// Connects to one more node, in the background. The data of both clusters merges.
    ///
    /// # Errors
    /// If the address is neither `host:port` nor a URL that a leaf can use, or if there are too
    /// many seeds.
    pub fn add_seed(&self, address: impl fmt::Display) -> Result<(), SetupError> {
        let address = address.to_string();
        let mut result = Ok(());
        self.parts.seeds.send_modify(|seeds| {
            let mut config = NodeConfig {
                seeds: seeds.clone(),
                ..self.parts.config.clone()
            };
            config
                .seeds
                .extend((!seeds.contains(&address)).then_some(address));
            result = config.validate().map(|()| *seeds = config.seeds);
        });
        result.map_err(SetupError::new)
    }

    /// Returns true if another node is known to have all writes of this one. It asks the connected
    /// nodes, for at most two seconds.
    ///
    /// Cancel safe.
    pub async fn is_synced(&self) -> bool {
        self.check_synced(Duration::ZERO, RESPONSE_TIME).await
    }

    /// Waits until this node has downloaded the data of the connected nodes, and
    /// [`Self::is_synced`] holds for its own writes so far. Returns false after `timeout`, for
    /// example if it reaches no other node.
    ///
    /// Cancel safe.
    pub async fn wait_until_synced(&self, timeout: Duration) -> bool {
        let began = std::time::Instant::now();
        let service = Arc::clone(&self.parts.service);
        let download = async move {
            while !service.control.has_downloaded().await {
                if began.elapsed() >= timeout {
                    return false;
                }
                sleep(CHECK_PERIOD).await;
            }
            true
        };
        self.check_synced(timeout, CHECK_PERIOD).await && self.on_runtime(download).await
    }

    /// Asks the other nodes until `timeout`. They have at least `response_time` to confirm.
    async fn check_synced(&self, timeout: Duration, response_time: Duration) -> bool {
        let service = Arc::clone(&self.parts.service);
        let synced = Arc::clone(&self.synced_count);
        self.on_runtime(async move {
            let began = Instant::now();
            let count = service.cluster.write_count();
            while count.is_none_or(|count| synced.load(Ordering::Relaxed) <= count) {
                let within = timeout
                    .saturating_sub(began.elapsed())
                    .clamp(response_time, HANDOVER_TIME);
                if service.cluster.is_replicated(within).await {
                    synced.fetch_max(count.map_or(0, |count| count + 1), Ordering::Relaxed);
                    break;
                }
                if began.elapsed() >= timeout {
                    return false;
                }
                sleep(CHECK_PERIOD).await;
            }
            true
        })
        .await
    }

    /// Refuses further writes, sends the last ones to another node for at most ten seconds, and
    /// stops. Returns true if they have arrived. Otherwise they go out after the next start.
    ///
    /// If cancelled, the node stops at once.
    pub async fn shutdown(mut self) -> bool {
        let service = Arc::clone(&self.parts.service);
        let _no_writes = service.local.refuse_writes().await;
        let status = self.cluster().status().await;
        let members = status.map_or_default(|status| status.members);
        let timeout = if members.iter().filter(|member| member.alive).count() > 1 {
            HANDOVER_TIME
        } else if members.len() > 1 || !self.parts.seeds.borrow().is_empty() {
            RESPONSE_TIME
        } else {
            Duration::ZERO
        };
        let is_synced = self.check_synced(timeout, CHECK_PERIOD).await;
        self.task.stop.cancel();
        let _panicked = (&mut self.task.handle).await;
        is_synced
    }

    async fn on_runtime(&self, check: impl Future<Output = bool> + Send + 'static) -> bool {
        AbortOnDropHandle::new(self.task.runtime.spawn(check))
            .await
            .unwrap_or(false)
    }
}

/// Runs a node until `stop` is cancelled.
async fn run(
    mut config: NodeConfig,
    serves_http: bool,
    started: oneshot::Sender<Result<Parts, NodeError>>,
    stop: CancellationToken,
) {
    let has_invitation = config.join.is_some();
    // A join can wait for ever, and a drop waits for this task.
    let join = grapevine_node::join(&mut config, SettingValues::new());
    match stop.run_until_cancelled(join).await {
        Some(Ok(())) => {}
        Some(Err(error)) => return drop(started.send(Err(error))),
        None => return,
    }
    let parts = |core: &NodeCore, http_addr| Parts {
        client: core.handle(),
        api: Arc::clone(core.api()),
        service: Arc::clone(core.service()),
        seeds: core.seeds(),
        config: core.config().clone(),
        peer_addr: core.peer_addr(),
        http_addr,
    };
    let running = if serves_http {
        let node = grapevine_node::Node::start(config).await;
        node.map(|node| (parts(&node, Some(node.http_addr())), node.shutdown()))
    } else {
        let core = NodeCore::start_without_servers(config).await;
        core.map(|core| (parts(&core, None), Box::pin(core.shutdown()) as _))
    };
    match running {
        Ok((parts, shutdown)) => {
            if has_invitation {
                let scope = wait_for_scope(&parts.service);
                stop.run_until_cancelled(scope).await;
            }
            drop(started.send(Ok(parts)));
            stop.cancelled().await;
            shutdown.await;
        }
        Err(error) => drop(started.send(Err(error))),
    }
}

/// A leaf with a scope refuses all requests until that scope has arrived, a moment after its join.
async fn wait_for_scope(service: &Service) {
    let store = &service.local.store;
    let deadline = Instant::now() + SCOPE_TIME;
    while store.identity().is_scoped() && store.own_scope().is_none() && Instant::now() < deadline {
        sleep(CHECK_PERIOD).await;
    }
}

impl Drop for NodeTask {
    fn drop(&mut self) {
        self.stop.cancel();
        let _closed = self.ended.get_mut().map(|ended| ended.recv());
    }
}

impl Deref for Node {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.parts.client
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("Node")
            .field(&self.peer_addr())
            .finish()
    }
}
