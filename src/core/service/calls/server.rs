//! Runs the calls of other coordinators.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::calls::{Endpoint, EndpointId, Handler, PeerInfo};
use grapevine_crdt::raw::Timestamp;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::request::{Request, Response, ServiceCall, UnknownVector};
use crate::{
    CallError, Calls, Coordinator, Service, ServiceError,
    admin::secret_rotation::{NewSecretCall, RotationCall},
    cbor::Cbor,
    data::maps::query::SearchCall,
    fencing::holders::VerifyHolderCall,
    quota::{deletions::DeletionsCall, report::UsageCall},
    sharding::{
        CapacityCall, ChangesCall, EventsCall, MessagesCall, RowsCall, SessionCall, VectorsCall,
        WriteCall, hints::deliver_hints,
    },
    write::concern::{ConfirmCall, ConfirmOnHubsCall},
};

/// The time between two checks for connections that nobody uses.
const IDLE_CHECK_PERIOD: Duration = Duration::from_secs(5);

/// The time that running calls have to finish when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

impl Service {
    /// Like [`Calls::call`], for a call that the service itself handles.
    pub async fn call<C: ServiceCall>(
        &self,
        store: Uuid,
        call: C,
        within: Duration,
    ) -> Result<C::Response, CallError<ServiceError>>
    where
        Self: Handler<C>,
    {
        self.calls.call(self, store, call, within).await
    }

    /// Returns the service for work that outlives a request; `None` unless the node serves calls.
    pub(crate) fn shared(&self) -> Option<Arc<Self>> {
        self.this.get()?.upgrade()
    }

    /// Serves the calls of other nodes and delivers hints, until `stopping` is cancelled. A node
    /// without this future cannot take part in sharding, and confirms no writes. `endpoint` has the
    /// calls of the features.
    pub fn serve_calls(
        self: Arc<Self>,
        mut endpoint: Endpoint,
        stopping: CancellationToken,
    ) -> impl Future<Output = ()> + Send + 'static {
        self.this.get_or_init(|| Arc::downgrade(&self));
        self.checkpoints
            .set_refresher(Arc::<Self>::downgrade(&self));
        let calls = &self.calls;
        calls.register::<WriteCall>(&mut endpoint, self.clone());
        calls.register::<RowsCall>(&mut endpoint, self.clone());
        calls.register::<SearchCall>(&mut endpoint, self.clone());
        calls.register::<EventsCall>(&mut endpoint, self.clone());
        calls.register::<ChangesCall>(&mut endpoint, self.clone());
        calls.register::<VectorsCall>(&mut endpoint, self.clone());
        calls.register::<ConfirmCall>(&mut endpoint, self.confirmations.clone());
        calls.register::<ConfirmOnHubsCall>(&mut endpoint, self.confirmations.clone());
        calls.register::<VerifyHolderCall>(&mut endpoint, self.clone());
        calls.register::<MessagesCall>(&mut endpoint, self.clone());
        calls.register::<SessionCall>(&mut endpoint, self.clone());
        calls.register::<CapacityCall>(&mut endpoint, self.clone());
        calls.register::<RotationCall>(&mut endpoint, self.secret_rotation.clone());
        calls.register::<NewSecretCall>(&mut endpoint, self.secret_rotation.clone());
        calls.register::<UsageCall>(&mut endpoint, self.quotas.clone());
        calls.register::<DeletionsCall>(&mut endpoint, self.quotas.clone());
        let driver = self.cluster.driver();
        let incoming = driver.and_then(|driver| driver.call_links(EndpointId::Replicas));
        async move {
            let (Some(incoming), Some(client)) = (incoming, self.router.client.clone()) else {
                return;
            };
            let close_idle = stopping.run_until_cancelled(async {
                loop {
                    tokio::time::sleep(IDLE_CHECK_PERIOD).await;
                    client.close_idle();
                }
            });
            let coordinator = Coordinator::new(&self);
            let known_cut =
                stopping.run_until_cancelled(Box::pin(coordinator.maintain_known_cut()));
            let calls = endpoint.serve(incoming, stopping.clone(), DRAIN_TIMEOUT);
            let hints = deliver_hints(&self, &stopping);
            tokio::join!(calls, close_idle, known_cut, hints);
        }
    }
}

impl Calls {
    /// Lets `handler` run the calls of the type `C` that other nodes send with [`Self::call`].
    pub fn register<C: ServiceCall>(
        self: &Arc<Self>,
        endpoint: &mut Endpoint,
        handler: Arc<impl Handler<C>>,
    ) {
        let calls = Arc::clone(self);
        endpoint.register::<Request<C>>(Arc::new(RequestHandler { calls, handler }));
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
