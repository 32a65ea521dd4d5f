//! The calls between the services of two nodes. Write concerns, sharding and features use them.
//! [`grapevine_cluster::calls`] carries them, and `request` adds the clock to each.

pub(crate) mod request;

use std::{fmt::Debug, sync::Arc, time::Duration};

use grapevine_cluster::{
    ShardMap,
    calls::{
        Call, CallClient, CallError, Callee, Endpoint, EndpointId, Handler, MAX_CLOCK_AHEAD_MS,
        PeerInfo,
    },
};
use grapevine_crdt::raw::Timestamp;
use grapevine_data::{ServiceError, cbor::Cbor};
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{
    LocalNode, Response, ServiceCall,
    calls::request::{Request, UnknownVector},
};

/// The time that a replica has for a call, after it has the writes that the call needs. The
/// connection to a node that is cut off ends much earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// The time between two checks for connections that nobody uses.
const IDLE_CHECK_PERIOD: Duration = Duration::from_secs(5);

/// The time that running calls have to finish when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a call has no result.
#[derive(Debug, thiserror::Error)]
pub enum ServiceCallError {
    /// The call has not run, so it can be sent to another node.
    #[error("{0}")]
    NotRun(String),
    /// The call may have run.
    #[error("{0}")]
    NoResponse(String),
    /// The handler has returned this error.
    #[error("{0}")]
    Failed(ServiceError),
}

impl From<ServiceCallError> for ServiceError {
    fn from(error: ServiceCallError) -> Self {
        match error {
            ServiceCallError::NotRun(detail) => Self::NoReplica(detail),
            ServiceCallError::NoResponse(detail) => Self::Timeout(detail),
            ServiceCallError::Failed(error) => error,
        }
    }
}

impl From<ServiceError> for ServiceCallError {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::NotReplica(detail) => Self::NotRun(detail),
            error => Self::Failed(error),
        }
    }
}

/// Calls other nodes, and keeps the logical clocks of both sides in order.
pub struct Calls {
    /// After this time, a request gives up a replica.
    pub timeout: Duration,
    local: Arc<LocalNode>,
    /// `None` if the node has no peers.
    client: Option<CallClient>,
    sent: Counter,
    failed: Counter,
}

impl Calls {
    /// A replica may wait `token_wait` for the writes that a call needs.
    #[must_use]
    pub fn new(local: Arc<LocalNode>, token_wait: Duration) -> Self {
        let driver = local.cluster.driver();
        Self {
            timeout: token_wait + CALL_TIMEOUT,
            client: driver
                .map(|driver| CallClient::new(driver.calls.clone(), EndpointId::Replicas)),
            sent: Counter::default(),
            failed: Counter::default(),
            local,
        }
    }

    /// Serves the calls of other nodes, until `stopping` is cancelled.
    pub fn serve(&self, endpoint: Endpoint, stopping: CancellationToken) -> BoxFuture<'static, ()> {
        let driver = self.local.cluster.driver();
        let incoming = driver.and_then(|driver| driver.calls.take_incoming(EndpointId::Replicas));
        let client = self.client.clone();
        Box::pin(async move {
            let (Some(incoming), Some(client)) = (incoming, client) else {
                return;
            };
            let close_idle = stopping.run_until_cancelled(async {
                loop {
                    tokio::time::sleep(IDLE_CHECK_PERIOD).await;
                    client.close_idle();
                }
            });
            tokio::join!(
                endpoint.serve(incoming, stopping.clone(), DRAIN_TIMEOUT),
                close_idle
            );
        })
    }

    /// Adds the metrics of the calls.
    pub fn measure(&self, out: &mut Exposition) {
        let help = "Calls to other nodes, apart from those for leases";
        out.count("grapevine_calls", help, self.sent.get());
        let help = "Those calls that got no response";
        out.count("grapevine_calls_failed", help, self.failed.get());
    }

    /// Lets `handler` run the calls of the type `C` that other nodes send with [`Self::call`].
    pub fn register<C: ServiceCall>(
        self: &Arc<Self>,
        endpoint: &mut Endpoint,
        handler: Arc<impl Handler<C>>,
    ) {
        let calls = Arc::clone(self);
        endpoint.register::<Request<C>>(Arc::new(RequestHandler { calls, handler }));
    }

    /// Runs `call` on the member with this store, and waits at most `within`. If that is this node,
    /// `handler` runs it. Works without a layout too.
    pub async fn call<C: ServiceCall>(
        &self,
        handler: &impl Handler<C>,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, ServiceCallError> {
        if store == self.local.store_id() {
            let result = Box::pin(handler.handle(call)).await;
            return Ok(result.map_err(|error| self.error_for_caller(error))?);
        }
        Box::pin(self.call_member(store, call, within)).await
    }

    /// Like [`Self::call`], for another node only.
    pub async fn call_member<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, ServiceCallError> {
        let known = || self.local.checkpoints.positions().view().state;
        let (mut request, long_vectors) = Request::new(call, self.local.store.clock(), known);
        let mut response = self.send(store, &request, within).await;
        if matches!(response, Err(CallError::Failed(UnknownVector))) {
            request.restore(long_vectors);
            response = self.send(store, &request, within).await;
        }
        let (clock, result) = response.map_err(|error| {
            let map = self.shard_map();
            let name = callee(map.as_deref(), store).name;
            match error {
                CallError::NotRun(why) => ServiceCallError::NotRun(format!("{name}: {why}")),
                CallError::NoResponse(why) => {
                    ServiceCallError::NoResponse(format!("{name}: {why}"))
                }
                CallError::Failed(UnknownVector) => {
                    ServiceCallError::NotRun(format!("{name}: it cannot read a version vector"))
                }
            }
        })?;
        // The call has run, so its result counts also if the clock of the replica is wrong.
        let _too_far_ahead = self.observe_time(clock);
        result.map_err(|Cbor(error)| error.into())
    }

    /// Sends a call to the member with this store, and counts it.
    async fn send<C: Call>(
        &self,
        store: Uuid,
        call: &C,
        within: Duration,
    ) -> Result<C::Response, CallError<C::Error>> {
        let map = self.shard_map();
        let node = callee(map.as_deref(), store);
        let response = match &self.client {
            Some(client) => client.call(node, call, within).await,
            None => Err(CallError::NotRun("this node has no peers".to_owned())),
        };
        self.sent.inc();
        if let Err(CallError::NotRun(_) | CallError::NoResponse(_)) = response {
            self.failed.inc();
        }
        response
    }

    /// The map has the names and addresses of members that this node is not connected to.
    fn shard_map(&self) -> Option<Arc<ShardMap>> {
        self.local.cluster.driver()?.shards().borrow().clone()
    }

    /// Returns the error of a handler as its caller should see it.
    fn error_for_caller(&self, error: ServiceError) -> ServiceError {
        match error {
            // The stop has ended a wait before the call could write. Another replica can run it.
            ServiceError::Unavailable(detail) if self.local.closing.is_cancelled() => {
                ServiceError::NotReplica(detail)
            }
            error => error,
        }
    }

    /// Moves the clock of this node forward to that of another node, so that later writes here get
    /// later times.
    fn observe_time(&self, time: Timestamp) -> Result<(), ServiceError> {
        if time.unix_ms().saturating_sub(self.local.now_ms()) > MAX_CLOCK_AHEAD_MS {
            let detail = "the clocks of two nodes differ too much; set them right";
            return Err(ServiceError::ClockOff(detail.to_owned()));
        }
        self.local.store.observe(time);
        Ok(())
    }
}

/// Unpacks a [`Request`] for the handler of its call.
struct RequestHandler<H> {
    calls: Arc<Calls>,
    handler: Arc<H>,
}

impl<C: ServiceCall, H: Handler<C>> Handler<Request<C>> for RequestHandler<H> {
    async fn handle(&self, request: Request<C>) -> Result<Response<C::Response>, UnknownVector> {
        let calls = &self.calls;
        let clock = request.clock;
        let call = request.resolve(calls.local.store.snapshot().state())?;
        let result = match calls.observe_time(clock) {
            Ok(()) => self.handler.handle(call).await,
            Err(error) => Err(error),
        };
        let result = result.map_err(|error| Cbor(calls.error_for_caller(error)));
        Ok((calls.local.store.clock(), result))
    }

    async fn admit_leaf(&self, leaf: &PeerInfo, mut request: Request<C>) -> Option<Request<C>> {
        // The clock of a leaf counts only on its sync link, where it has a lower limit.
        request.clock = Timestamp::ZERO;
        request.call = self.handler.admit_leaf(leaf, request.call).await?;
        Some(request)
    }
}

fn callee(map: Option<&ShardMap>, store: Uuid) -> Callee<'_> {
    let node = map.and_then(|map| map.nodes.get(&store));
    let name = node.map_or("a member", |node| &node.name);
    let peer = node.map_or("", |node| &node.peer);
    Callee { name, store, peer }
}
