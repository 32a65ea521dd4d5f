//! Runs the calls of other coordinators.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::calls::{Endpoint, EndpointId, Handler, PeerInfo};
use grapevine_crdt::raw::Timestamp;
use tokio_util::sync::CancellationToken;

use super::request::{Request, Response, ServiceCall, UnknownVector};
use crate::{
    Coordinator, Service,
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
    /// Lets `handler` run the calls of the type `C` that other nodes send with [`Self::call`].
    pub fn register<C: ServiceCall>(
        self: &Arc<Self>,
        endpoint: &mut Endpoint,
        handler: Arc<impl Handler<C>>,
    ) {
        let service = Arc::clone(self);
        endpoint.register::<Request<C>>(Arc::new(RequestHandler { service, handler }));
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
        self.register::<WriteCall>(&mut endpoint, self.clone());
        self.register::<RowsCall>(&mut endpoint, self.clone());
        self.register::<SearchCall>(&mut endpoint, self.clone());
        self.register::<EventsCall>(&mut endpoint, self.clone());
        self.register::<ChangesCall>(&mut endpoint, self.clone());
        self.register::<VectorsCall>(&mut endpoint, self.clone());
        self.register::<ConfirmCall>(&mut endpoint, self.clone());
        self.register::<ConfirmOnHubsCall>(&mut endpoint, self.clone());
        self.register::<VerifyHolderCall>(&mut endpoint, self.clone());
        self.register::<MessagesCall>(&mut endpoint, self.clone());
        self.register::<SessionCall>(&mut endpoint, self.clone());
        self.register::<CapacityCall>(&mut endpoint, self.clone());
        self.register::<RotationCall>(&mut endpoint, self.clone());
        self.register::<NewSecretCall>(&mut endpoint, self.clone());
        self.register::<UsageCall>(&mut endpoint, self.clone());
        self.register::<DeletionsCall>(&mut endpoint, self.clone());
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

/// Unpacks a [`Request`] for the handler of its call.
struct RequestHandler<H> {
    service: Arc<Service>,
    handler: Arc<H>,
}

impl<C: ServiceCall, H: Handler<C>> Handler<Request<C>> for RequestHandler<H> {
    async fn handle(&self, request: Request<C>) -> Result<Response<C::Response>, UnknownVector> {
        let service = &self.service;
        let clock = request.clock;
        let call = request.resolve(service.store.snapshot().state())?;
        let result = match service.observe_time(clock) {
            Ok(()) => self.handler.handle(call).await,
            Err(error) => Err(error),
        };
        let result = result.map_err(|error| Cbor(service.error_for_caller(error)));
        Ok((service.store.clock(), result))
    }

    async fn admit_leaf(&self, leaf: &PeerInfo, mut request: Request<C>) -> Option<Request<C>> {
        // The clock of a leaf counts only on its sync link, where it has a lower limit.
        request.clock = Timestamp::ZERO;
        request.call = self.handler.admit_leaf(leaf, request.call).await?;
        Some(request)
    }
}
