//! Responds to the requests of leaves (`hub_requests`).

use std::{sync::Arc, time::Duration};

use grapevine_cluster::{
    ClusterView,
    calls::{Endpoint, EndpointId, Handler, PeerInfo},
};
use grapevine_sync::engine::BarrierKind;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::hub_requests::{
    BarrierCall, BarrierResult, HubBusy, HubView, MembersCall, ReusedDotsCall,
};
use crate::{context::NodeContext, status::barrier};

/// Maximum number of requests of all leaves in progress. Further ones wait.
const MAX_RUNNING: usize = 256;
/// Maximum number of requests that wait. Further ones are refused.
const MAX_WAITING: usize = 1_024;

/// The longest barrier for a leaf.
const MAX_WAIT: Duration = Duration::from_secs(60);

struct HubServer {
    node: Arc<NodeContext>,
    view: Arc<dyn ClusterView>,
    running: Semaphore,
    waiting: Semaphore,
}

/// Serves requests until the node stops.
pub(crate) fn start(node: &Arc<NodeContext>, view: Arc<dyn ClusterView>) {
    let server = Arc::new(HubServer {
        node: Arc::clone(node),
        view,
        running: Semaphore::new(MAX_RUNNING),
        waiting: Semaphore::new(MAX_WAITING),
    });
    let mut endpoint = Endpoint::default();
    endpoint.register::<MembersCall>(Arc::clone(&server));
    endpoint.register::<ReusedDotsCall>(Arc::clone(&server));
    endpoint.register::<BarrierCall>(server);
    if let Some(links) = node.driver.calls.take_incoming(EndpointId::Leaves) {
        let serving = endpoint.serve(links, node.stopping.clone(), Duration::ZERO);
        node.tasks.spawn(serving);
    }
}

impl HubServer {
    async fn acquire(&self) -> Result<SemaphorePermit<'_>, HubBusy> {
        let _waiting = self.waiting.try_acquire().map_err(|_| HubBusy)?;
        self.running.acquire().await.map_err(|_| HubBusy)
    }
}

impl Handler<MembersCall> for HubServer {
    async fn admit_leaf(&self, _: &PeerInfo, call: MembersCall) -> Option<MembersCall> {
        Some(call)
    }

    async fn handle(&self, _: MembersCall) -> Result<HubView, HubBusy> {
        let _permit = self.acquire().await?;
        let members = self.view.known_members().await;
        Ok(HubView::new(self.view.node().root, members))
    }
}

impl Handler<BarrierCall> for HubServer {
    async fn admit_leaf(&self, leaf: &PeerInfo, call: BarrierCall) -> Option<BarrierCall> {
        let is_own = call.leaver.is_none_or(|leaver| leaver == leaf.replica);
        is_own.then_some(call)
    }

    async fn handle(&self, call: BarrierCall) -> Result<BarrierResult, HubBusy> {
        let _permit = self.acquire().await?;
        let kind = call
            .leaver
            .map_or(BarrierKind::Convergence, BarrierKind::Departure);
        let within = call.within.min(MAX_WAIT);
        Ok(barrier::wait_at_hub(&self.node, &*self.view, kind, within).await)
    }
}

impl Handler<ReusedDotsCall> for HubServer {
    async fn admit_leaf(&self, _: &PeerInfo, call: ReusedDotsCall) -> Option<ReusedDotsCall> {
        let is_valid = call.0.len() <= ReusedDotsCall::MAX_ENTITIES
            && call.0.iter().all(|id| id.check().is_ok());
        is_valid.then_some(call)
    }

    async fn handle(&self, call: ReusedDotsCall) -> Result<(), HubBusy> {
        let _permit = self.acquire().await?;
        self.node.store.reused_dots().report(call.0);
        Ok(())
    }
}
