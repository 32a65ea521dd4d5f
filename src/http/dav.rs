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
        api_request::{Answer, ApiRequest},
        body::{empty, located},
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
async fn find() -> Answer {
    located(empty(StatusCode::MOVED_PERMANENTLY), carddav::ROOT)
}

async fn serve(mut request: ApiRequest) -> Answer {
    let body = request.bytes(request.state.limits.max_body_bytes).await?;
    let parts = request.parts();
    let asked = Request {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        headers: &parts.headers,
        preconditions: request.preconditions()?,
        body: &body,
    };
    let answer = carddav::answer(&request.state.service, &request.caller, asked).await?;
    let (media_type, body) = match answer.content {
        Content::Empty => (None, Body::empty()),
        Content::Card(text) => (Some(VCARD), text.into()),
        Content::Xml(text) => (Some(XML), text.into()),
        Content::Pieces(cards) => (Some(XML), streamed(*cards).await?),
    };
    let mut response = Response::new(body);
    *response.status_mut() = answer.status;
    let headers = response.headers_mut();
    headers.extend(answer.headers);
    headers.extend(media_type.map(|media_type| (header::CONTENT_TYPE, media_type)));
    Ok(response)
}
