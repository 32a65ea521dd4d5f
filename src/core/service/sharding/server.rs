//! Runs the calls of other coordinators.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use grapevine_cluster::calls::{CallHandler, Channel, serve};
use tokio_util::sync::CancellationToken;

use super::{
    CallKind, MessagesCall, capacity::CapacityCall, changes::ChangesCall, rows::RowsCall,
    vectors::VectorsCall,
};
use crate::{
    Service,
    commands::{CountKeys, WriteCall},
    concern::ConfirmCall,
    live::subscribers::SubscribersCall,
};

/// The time between two checks for connections that nobody uses.
const IDLE_CHECK_PERIOD: Duration = Duration::from_secs(5);

impl Service {
    /// Serves the calls of other nodes and delivers hints, until `stopping` is cancelled. A node
    /// without this future cannot take part in sharding, and confirms no writes.
    pub fn serve_calls(
        self: Arc<Self>,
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
            let known_cut = stopping.run_until_cancelled(Box::pin(self.maintain_known_cut()));
            let calls = serve(incoming, self.clone(), stopping.clone());
            tokio::join!(calls, close_idle, known_cut, self.deliver_hints(&stopping));
        }
    }
}

#[async_trait::async_trait]
impl CallHandler for Service {
    async fn handle(&self, request: Bytes) -> Bytes {
        let Some((&kind, request)) = request.split_first() else {
            return Bytes::new();
        };
        let is = |expected: CallKind| kind == expected as u8;
        if is(CallKind::Capacity) {
            return self.respond::<CapacityCall>(request).await;
        }
        if is(CallKind::Write) {
            return self.respond::<WriteCall>(request).await;
        }
        if is(CallKind::Rows) {
            return self.respond::<RowsCall>(request).await;
        }
        if is(CallKind::Confirm) {
            return self.respond::<ConfirmCall>(request).await;
        }
        if is(CallKind::Vectors) {
            return self.respond::<VectorsCall>(request).await;
        }
        if is(CallKind::Changes) {
            return self.respond::<ChangesCall>(request).await;
        }
        if is(CallKind::Messages) {
            return self.respond::<MessagesCall>(request).await;
        }
        if is(CallKind::Subscribers) {
            return self.respond::<SubscribersCall>(request).await;
        }
        if is(CallKind::CountKeys) {
            return self.respond::<CountKeys>(request).await;
        }
        // The caller cannot decode an empty response, and reports that.
        Bytes::new()
    }
}
