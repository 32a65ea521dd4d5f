//! The layer that all routes share.

use std::sync::Arc;

use axum::{
    extract::{MatchedPath, NestedPath, Request, State},
    http::StatusCode,
    http::header::CACHE_CONTROL,
    middleware::Next,
    response::Response,
};
use grapevine_service::RequestId;
use grapevine_telemetry::traces::RequestSpan;

use crate::{
    live::events,
    request::{
        encrypted::Encrypted,
        path_prefix::{extend_prefix, path_prefix, prefix_location},
    },
    server::{
        headers::{NO_STORE, add_security_headers, forbids_storing},
        request_id,
    },
    state::HttpState,
};

/// Measures and traces a request, and adds the common headers to its response, those of CORS too.
/// The inner layers and the handler get the state as an extension.
pub(crate) async fn observe(
    State(state): State<Arc<HttpState>>,
    mut request: Request,
    next: Next,
) -> Response {
    if let Some(nested) = request.extensions().get::<NestedPath>().cloned() {
        extend_prefix(request.headers_mut(), nested.as_str());
    }
    let prefix = path_prefix(request.headers()).to_owned();
    let accepts_only_events = events::accepts_only_events(request.headers());
    let timer = state.meter.begin(request.method(), route_pattern(&request));
    let span = RequestSpan::begin(timer.method(), timer.route(), request.headers());
    let id = state.request_ids.for_request(request.headers());
    request.extensions_mut().insert(Arc::clone(&state));

    // A browser lets nobody accept a self-signed certificate for a host that has sent HSTS.
    // A program that mounts the API decides that for its own host.
    let sends_hsts = state.tls.is_some()
        && !state.has_own_certificate
        && request.extensions().get() == Some(&Encrypted);
    let forbids_storing = forbids_storing(request.headers());
    let origin = state.allowed_origin(request.headers());
    let preflight = state
        .cors
        .preflight(request.method(), request.headers(), origin.clone());
    let mut response = if let Some(preflight) = preflight {
        preflight
    } else {
        let mut response = span
            .scope(request_id::CURRENT.scope(id.clone(), next.run(request)))
            .await;
        state.cors.put(origin, response.headers_mut());
        response
    };

    if forbids_storing {
        response.headers_mut().insert(CACHE_CONTROL, NO_STORE);
    }
    if let RequestId::Given(id) = &id {
        request_id::put(id, response.headers_mut());
    }
    prefix_location(&prefix, response.headers_mut());
    add_security_headers(response.headers_mut(), sends_hsts);
    timer.end(response.status());
    span.end(response.status().as_u16());
    if accepts_only_events
        && matches!(
            response.status(),
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS
        )
    {
        events::turn_into_reconnect(&mut response);
    }
    response
}

/// Returns the path of the route, as it was declared. It is empty if no route has matched.
pub(super) fn route_pattern(request: &Request) -> &str {
    let matched = request.extensions().get().map_or("", MatchedPath::as_str);
    let nested = request.extensions().get().map_or("", NestedPath::as_str);
    matched.strip_prefix(nested).unwrap_or(matched)
}
