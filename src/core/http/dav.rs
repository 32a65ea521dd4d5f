//! `/dav/`: the address book for phones, by `CardDAV`.
//!
//! This file connects [`carddav`] to the server. Everything about that protocol is there.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::Response,
    routing::any,
};

use super::{
    HttpState,
    request::{
        api_request::{ApiRequest, ApiResult},
        body::{empty, with_location},
        streamed::streamed,
    },
};
use crate::carddav::{self, Content, Request};

/// The patterns of the paths. The first is for everything below, which the others do not include.
pub(super) const PATTERNS: [&str; 4] = ["/dav/{*path}", "/dav/", "/dav", carddav::WELL_KNOWN];

const VCARD: HeaderValue = HeaderValue::from_static("text/vcard; charset=utf-8");
const XML: HeaderValue = HeaderValue::from_static("application/xml; charset=utf-8");

/// Returns true if `path` belongs to the address book.
pub(super) fn is_path(path: &str) -> bool {
    path.starts_with(carddav::ROOT) || path == carddav::ROOT.trim_end_matches('/')
}

pub(super) fn routes() -> Router<Arc<HttpState>> {
    let [all, root, short, well_known] = PATTERNS;
    Router::new()
        .route(all, any(serve))
        .route(root, any(serve))
        .route(short, any(serve))
        .route(well_known, any(find))
}

/// Tells a program where the address book is (RFC 6764, section 5).
async fn find() -> ApiResult {
    with_location(empty(StatusCode::MOVED_PERMANENTLY), carddav::ROOT)
}

async fn serve(mut request: ApiRequest) -> ApiResult {
    let body = request.bytes(request.state.limits.max_body_bytes).await?;
    let parts = request.parts();
    let dav_request = Request {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        headers: &parts.headers,
        preconditions: request.preconditions()?,
        body: &body,
    };
    let dav_response =
        carddav::handle(&request.state.service, &request.caller, dav_request).await?;
    let (media_type, body) = match dav_response.content {
        Content::Empty => (None, Body::empty()),
        Content::Card(text) => (Some(VCARD), text.into()),
        Content::Xml(text) => (Some(XML), text.into()),
        Content::Pieces(cards) => (Some(XML), streamed(*cards).await?),
    };
    let mut response = Response::new(body);
    *response.status_mut() = dav_response.status;
    let headers = response.headers_mut();
    headers.extend(dav_response.headers);
    headers.extend(media_type.map(|media_type| (header::CONTENT_TYPE, media_type)));
    Ok(response)
}
