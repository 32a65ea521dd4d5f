//! The route at which a hub accepts leaves. It needs no access token, because the handshake that
//! follows proves the key of the leaf.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    Extension,
    body::Body,
    extract::{ConnectInfo, Request, State},
    http::header::ORIGIN,
    response::Response,
    routing::get,
};
use grapevine_http::{
    FeatureRoutes, HttpState, Policy, Routes,
    problem::{Problem, ProblemKind},
};
use grapevine_server::ConnectionPermit;
use hyper_util::rt::TokioIo;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;

use super::stream::{PATH, accept};
use crate::context::NodeContext;

/// Returns the route. Without the setting `websocket_peers`, it refuses every request.
pub(crate) fn routes(node: &Arc<NodeContext>) -> FeatureRoutes {
    Routes::default()
        .undescribed(Policy::OPEN, PATH, get(upgrade))
        .with_labels(&[PATH])
        .with_state(Arc::clone(node))
}

async fn upgrade(
    State(node): State<Arc<NodeContext>>,
    Extension(state): Extension<Arc<HttpState>>,
    Extension(permit): Extension<Arc<ConnectionPermit>>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    request: Request,
) -> Result<Response, Problem> {
    check(&node, &request)?;
    let response = create_response_with_body(&request, Body::empty)
        .map_err(|error| Problem::malformed("Upgrade", error.to_string()))?;
    let remote = SocketAddr::new(state.client_ip(peer, request.headers()), peer.port());
    let upgrading = hyper::upgrade::on(request);
    let driver = node.driver.clone();
    tokio::spawn(async move {
        if let Ok(upgraded) = upgrading.await {
            let connection = accept(TokioIo::new(upgraded), remote.to_string()).await;
            driver.serve_tunnel(connection).await;
        }
        drop(permit);
    });
    Ok(response)
}

/// Responds with 404 where another node may accept the request. nginx then tries the next node.
/// After a 503, it would also take this one for dead, which a stranger must not be able to cause.
fn check(node: &NodeContext, request: &Request) -> Result<(), Problem> {
    if !node.config.websocket_peers {
        let detail = "this node accepts no peers over HTTP; start it with --websocket-peers";
        return Err(Problem::not_found(detail));
    }
    // Browsers always send this header with a WebSocket (RFC 6455, section 4.1).
    if request.headers().contains_key(ORIGIN) {
        let detail = "only nodes may connect here; a web page can use /v1/watch";
        return Err(Problem::new(ProblemKind::Forbidden, detail));
    }
    let ours = format!("store={}", node.store.identity().store_id);
    let query = request.uri().query();
    if query.is_some_and(|query| query != ours && !query.starts_with("join=")) {
        return Err(Problem::not_found("the request is for another node"));
    }
    Ok(())
}
