//! Connects the protocol to the HTTP server, under `/dav/`.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{self, State},
    handler::Handler,
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::any,
};
use grapevine_model::{FeatureName, Role};

use super::{
    handler::{handle, is_read},
    path::{BOOK, ROOT, WELL_KNOWN},
    request::Request,
    response::{Content, error_xml},
    xml::escaped,
};
use crate::CardDav;
use grapevine_http::{
    FeatureRoutes, FeatureState, PathRules,
    problem::{Problem, ProblemKind},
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
        .route("/", any(serve_top))
        .route(&format!("{well_known}/"), any(find))
        .route(well_known, any(find));
    FeatureRoutes::undescribed(service, router, &PATTERNS).with_path_rules(path_rules)
}

fn path_rules(method: &Method, path: &str) -> Option<PathRules> {
    if matches!(path.strip_prefix(WELL_KNOWN), Some("" | "/")) {
        return Some(PathRules::OPEN);
    }
    let is_own = path.starts_with(ROOT) || path == "/dav";
    (is_own || path == "/" && method == "PROPFIND").then(|| PathRules {
        render_problem,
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

/// Returns a problem as XML, with its condition if the RFCs name one.
fn render_problem(problem: Problem, request: &Parts) -> Response {
    let (prefix, path) = (
        grapevine_http::path_prefix(&request.headers),
        request.uri.path(),
    );
    let (path, privilege) = match request.method.as_str() {
        "PUT" if request.headers.contains_key(header::IF_NONE_MATCH) => (BOOK, "bind"),
        "PUT" => (path, "write-content"),
        "DELETE" => (BOOK, "unbind"),
        method if is_read(method) => (path, "read"),
        _ => (path, "write-properties"),
    };
    let condition = match problem.kind {
        // RFC 3744, section 7.1.1. Without it, DAVx5 ends its whole synchronization.
        ProblemKind::Forbidden => format!(
            "<need-privileges><resource><href>{prefix}{}</href>\
             <privilege><{privilege}/></privilege></resource></need-privileges>",
            escaped(path)
        ),
        ProblemKind::TooLarge if request.method == Method::PUT => "<C:max-resource-size/>".into(),
        _ => String::new(),
    };
    let body = error_xml(&condition, &problem.detail);
    let response = problem
        .with_header(header::CONTENT_TYPE, XML)
        .into_response();
    response.map(|_json| body.into())
}

/// Gets the requests for `/` that the web page does not take.
async fn serve_top(
    State(state): State<FeatureState<CardDav>>,
    request: extract::Request,
) -> Response {
    match request.method().as_str() {
        "PROPFIND" => serve.call(request, state).await,
        "GET" | "HEAD" => state.http.unknown_path("/").into_response(),
        _ => Problem::new(
            ProblemKind::MethodNotAllowed,
            "the paths of the API begin with /v1/",
        )
        .with_header(
            header::ALLOW,
            HeaderValue::from_static("GET, HEAD, PROPFIND"),
        )
        .into_response(),
    }
}

async fn serve(State(service): State<Arc<CardDav>>, mut request: ApiRequest) -> Response {
    let response = respond(&service, &mut request).await;
    response.unwrap_or_else(|problem| render_problem(problem, request.parts()))
}

async fn respond(service: &CardDav, request: &mut ApiRequest) -> ApiResult {
    let body = request.bytes(request.state.limits.max_body_bytes).await?;
    let parts = request.parts();
    let dav_request = Request {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        headers: &parts.headers,
        preconditions: request.preconditions()?,
        body: &body,
    };
    let dav_response = handle(service, &request.caller, dav_request).await?;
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
