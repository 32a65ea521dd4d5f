//! Runs the calls of other coordinators.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use grapevine_cluster::calls::{CallHandler, Channel, serve};
use tokio_util::sync::CancellationToken;

use super::CallKind;
use crate::{
    Coordinator, Service,
    concern::{ConfirmCall, ConfirmOnHubsCall},
    hints::deliver_hints,
    sharding::{
        CapacityCall, ChangesCall, MessagesCall, RowsCall, SessionCall, VectorsCall, WriteCall,
    },
};

/// The time between two checks for connections that nobody uses.
const IDLE_CHECK_PERIOD: Duration = Duration::from_secs(5);

/// The time that running calls have to finish when the node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The calls that a feature serves.
#[async_trait::async_trait]
pub trait FeatureCalls: Send + Sync {
    /// Returns the response to a request; `None` if the feature has no call of this kind.
    async fn respond(&self, kind: CallKind, request: &[u8]) -> Option<Bytes>;
}

/// Serves the calls of the core, and those of features.
struct Server {
    service: Arc<Service>,
    features: Vec<Arc<dyn FeatureCalls>>,
}

impl Service {
    /// Serves the calls of other nodes and delivers hints, until `stopping` is cancelled. A node
    /// without this future cannot take part in sharding, and confirms no writes.
    pub fn serve_calls(
        self: Arc<Self>,
        features: Vec<Arc<dyn FeatureCalls>>,
        stopping: CancellationToken,
    ) -> impl Future<Output = ()> + Send + 'static {
        self.this.get_or_init(|| Arc::downgrade(&self));
        self.checkpoints
            .set_refresher(Arc::<Self>::downgrade(&self));
        let driver = self.cluster.driver();
        let incoming = driver.and_then(|driver| driver.call_links(Channel::Replicas));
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
            let service = Arc::clone(&self);
            let server = Arc::new(Server { service, features });
            let calls = serve(incoming, server, stopping.clone());
            let hints = deliver_hints(&self, &stopping);
            tokio::join!(calls, close_idle, known_cut, hints);
        }
    }
}

#[async_trait::async_trait]
impl CallHandler for Server {
    fn drain_timeout(&self) -> Duration {
        DRAIN_TIMEOUT
    }

    async fn handle(&self, request: Bytes) -> Bytes {
        let Some((&kind, request)) = request.split_first() else {
            return Bytes::new();
        };
        let service = &self.service;
        match CallKind(kind) {
            CallKind::WRITE => service.respond::<WriteCall>(request).await,
            CallKind::ROWS => service.respond::<RowsCall>(request).await,
            CallKind::CHANGES => service.respond::<ChangesCall>(request).await,
            CallKind::VECTORS => service.respond::<VectorsCall>(request).await,
            CallKind::CONFIRM => service.respond::<ConfirmCall>(request).await,
            CallKind::CONFIRM_ON_HUBS => service.respond::<ConfirmOnHubsCall>(request).await,
            CallKind::MESSAGES => service.respond::<MessagesCall>(request).await,
            CallKind::SESSION => service.respond::<SessionCall>(request).await,
            CallKind::CAPACITY => service.respond::<CapacityCall>(request).await,
            kind => {
                for feature in &self.features {
                    if let Some(response) = feature.respond(kind, request).await {
                        return response;
                    }
                }
                // The caller cannot decode an empty response, and reports that.
                Bytes::new()
            }
        }
    }
}
