//! Connects the protocol to the HTTP server, under `/dav/`.

use std::sync::Arc;

use axum::{
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use grapevine_http::{
    FeatureRoutes, Operation, PathRules,
    problem::{Problem, ProblemKind},
    request::{ApiRequest, ApiResult, RoutedRequest, empty, with_location},
};
use grapevine_model::{FeatureName, Role};

use super::{
    handler::{handle, is_read},
    path::{BOOK, ROOT, WELL_KNOWN},
    request::{Request, program},
    response::{XML, error_xml},
    xml::escaped,
};
use crate::{CardDav, service::Client};

/// The patterns of the paths. The first is for everything below, which the others do not include.
const PATTERNS: [&str; 4] = ["/dav/{*path}", "/dav/", "/dav", WELL_KNOWN];

/// Returns the routes of `/dav/`, and of the path that leads there.
pub fn routes(service: Arc<CardDav>) -> FeatureRoutes {
    let [all, root, short, well_known] = PATTERNS;
    let propfind = Method::from_bytes(b"PROPFIND").expect("the name is valid");
    let operations = vec![
        Operation::undescribed(None, all, serve),
        Operation::undescribed(None, root, serve),
        Operation::undescribed(None, short, serve),
        Operation::undescribed(Some(propfind), "/", serve),
        Operation::undescribed(None, "/", refuse_top),
        Operation::undescribed(None, &format!("{well_known}/"), find),
        Operation::undescribed(None, well_known, find),
    ];
    FeatureRoutes::undescribed(service, operations, &PATTERNS).with_path_rules(path_rules)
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
fn find(_: RoutedRequest) -> ApiResult {
    with_location(empty(StatusCode::MOVED_PERMANENTLY), ROOT)
}

/// Returns a problem as XML, with its condition if the RFCs name one.
fn render_problem(problem: Problem, request: &Parts) -> Response {
    let prefix = grapevine_http::path_prefix(&request.headers);
    let path = request.uri.path();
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
fn refuse_top(RoutedRequest { state, parts, .. }: RoutedRequest) -> ApiResult {
    if matches!(parts.method, Method::GET | Method::HEAD) {
        return Err(state.unknown_path("/"));
    }
    let detail = "the paths of the API begin with /v1/";
    let allowed = HeaderValue::from_static("GET, HEAD, PROPFIND");
    Err(Problem::new(ProblemKind::MethodNotAllowed, detail).with_header(header::ALLOW, allowed))
}

async fn serve(service: Arc<CardDav>, mut request: ApiRequest) -> ApiResult {
    let response = respond(&service, &mut request).await;
    Ok(response.unwrap_or_else(|problem| render_problem(problem, request.parts())))
}

async fn respond(service: &CardDav, request: &mut ApiRequest) -> ApiResult {
    let body = request.bytes(request.state.limits.max_body_bytes).await?;
    let parts = request.parts();
    let dav_request = Request {
        client: Client {
            service: Arc::clone(&service.service),
            merges_cards: service.merges_cards,
            caller: request.caller.clone(),
            program: program(&parts.headers, &request.caller),
        },
        method: parts.method.as_str(),
        path: parts.uri.path(),
        headers: &parts.headers,
        preconditions: request.preconditions()?,
        body: &body,
    };
    Ok(handle(dav_request).await?)
}
