//! Responds to the requests of leaves (`hub_requests`).

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use grapevine_cluster::{ClusterView, driver::LeafCall};
use grapevine_sync::engine::BarrierKind;
use grapevine_util::codec;

use super::{
    barrier,
    context::NodeContext,
    hub_requests::{HubRequest, HubView},
};

/// Maximum number of requests in progress. Further ones wait.
const MAX_RUNNING: usize = 256;

/// The longest barrier for a leaf. It also runs on if the caller at the leaf has given up.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Serves requests until it is dropped.
pub(super) async fn run(node: Arc<NodeContext>, view: Arc<dyn ClusterView>) {
    let mut running = FuturesUnordered::new();
    loop {
        tokio::select! {
            call = node.driver.accept_leaf_call(), if running.len() < MAX_RUNNING => {
                running.push(respond(&node, &*view, call));
            }
            Some(()) = running.next() => {}
        }
    }
}

async fn respond(node: &NodeContext, view: &dyn ClusterView, call: LeafCall) {
    let pass = |kind, wait: Duration| barrier::wait_at_hub(node, view, kind, wait.min(MAX_WAIT));
    let response = match codec::decode(&call.request) {
        Ok(HubRequest::Members) => {
            let members = view.known_members().await;
            codec::encode(&HubView::new(view.node().root, members))
        }
        Ok(HubRequest::Convergence(wait)) => {
            codec::encode(&pass(BarrierKind::Convergence, wait).await)
        }
        Ok(HubRequest::Handover(wait)) => {
            codec::encode(&pass(BarrierKind::Handover(call.leaf), wait).await)
        }
        Err(error) => Err(error),
    };
    // The leaf cannot decode an empty response, and treats it as none.
    call.respond(response.unwrap_or_default());
}
