//! Connects the protocol to the HTTP server, under `/dav/`.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::State,
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
    routing::any,
};
use grapevine_model::{FeatureName, Role};

use super::{
    handler::{handle, is_read},
    path::{ROOT, WELL_KNOWN},
    request::Request,
    response::Content,
};
use crate::CardDav;
use grapevine_http::{
    FeatureRoutes, PathRules,
    request::{
        api_request::{ApiRequest, ApiResult},
        body::{empty, with_location},
        streamed::streamed,
    },
};

/// The patterns of the paths. The first is for everything below, which the others do not include.
const PATTERNS: [&str; 4] = ["/dav/{*path}", "/dav/", "/dav", WELL_KNOWN];

const VCARD: HeaderValue = HeaderValue::from_static("text/vcard; charset=utf-8");
const XML: HeaderValue = HeaderValue::from_static("application/xml; charset=utf-8");

/// Returns the routes of `/dav/`, and of the path that leads there.
pub fn routes(service: Arc<CardDav>) -> FeatureRoutes {
    let [all, root, short, well_known] = PATTERNS;
    let router = Router::new()
        .route(all, any(serve))
        .route(root, any(serve))
        .route(short, any(serve))
        .route(well_known, any(find));
    FeatureRoutes::undescribed(service, router, &PATTERNS).with_path_rules(path_rules)
}

fn path_rules(method: &Method, path: &str) -> Option<PathRules> {
    if path == WELL_KNOWN {
        return Some(PathRules::OPEN);
    }
    let is_own = path.starts_with(ROOT) || path == ROOT.trim_end_matches('/');
    is_own.then(|| PathRules {
        // Address book programs know no other scheme.
        accepts_password: true,
        owner_feature: Some(FeatureName::CardDav),
        role: if is_read(method.as_str()) {
            Role::Read
        } else {
            Role::Write
        },
        ..PathRules::new(method)
    })
}

/// Tells a program where the address book is (RFC 6764, section 5).
async fn find() -> ApiResult {
    with_location(empty(StatusCode::MOVED_PERMANENTLY), ROOT)
}

async fn serve(State(service): State<Arc<CardDav>>, mut request: ApiRequest) -> ApiResult {
    let body = request.bytes(request.state.limits.max_body_bytes).await?;
    let parts = request.parts();
    let dav_request = Request {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        headers: &parts.headers,
        preconditions: request.preconditions()?,
        body: &body,
    };
    let dav_response = handle(&service, &request.caller, dav_request).await?;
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
