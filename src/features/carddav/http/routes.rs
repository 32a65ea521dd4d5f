//! Connects the protocol to the HTTP server, under `/dav/`.

use std::sync::Arc;

use axum::{
    extract::State,
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::any,
};
use grapevine_http::{
    Credentials, FeatureRoutes, Policy, Routes,
    problem::{Problem, ProblemKind},
    request::{ApiRequest, ApiResult, empty, with_location},
};
use grapevine_model::{Collection, FeatureName};

use super::{
    handler::{READ_METHODS, handle},
    path::{BOOK, ROOT, WELL_KNOWN},
    request::{Request, program},
    response::{XML, error_xml},
    xml::escaped,
};
use crate::{CardDav, service::Client};

/// Returns the routes of `/dav/`, and of the paths that lead there.
pub fn routes(service: Arc<CardDav>) -> FeatureRoutes {
    let dav = Policy {
        read_methods: READ_METHODS,
        // Address book programs know only passwords.
        credentials: Credentials::BearerOrPassword,
        owner_feature: Some(FeatureName::CardDav),
        render_problem,
        ..Policy::WRITE
    };
    Routes::default()
        .undescribed(dav, "/dav/{*path}", any(serve))
        .undescribed(dav, "/dav/", any(serve))
        .undescribed(dav, "/dav", any(serve))
        .undescribed(dav, "/", any(serve_top))
        .undescribed(Policy::OPEN, WELL_KNOWN, any(find))
        .undescribed(Policy::OPEN, &format!("{WELL_KNOWN}/"), any(find))
        .with_labels(&["/dav/{*path}", "/dav/", "/dav", WELL_KNOWN])
        .with_state(service)
}

/// Tells a program where the address book is (RFC 6764, section 5).
async fn find() -> ApiResult {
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
        method if READ_METHODS.contains(&method) => (path, "read"),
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
async fn serve_top(service: State<Arc<CardDav>>, method: Method, request: ApiRequest) -> ApiResult {
    if method == "PROPFIND" {
        return serve(service, request).await;
    }
    if matches!(method, Method::GET | Method::HEAD) {
        return Err(request.state.unknown_path("/"));
    }
    let detail = "the paths of the API begin with /v1/";
    let allowed = HeaderValue::from_static("GET, HEAD, PROPFIND");
    Err(Problem::new(ProblemKind::MethodNotAllowed, detail).with_header(header::ALLOW, allowed))
}

async fn serve(State(service): State<Arc<CardDav>>, mut request: ApiRequest) -> ApiResult {
    let response = respond(&service, &mut request).await;
    Ok(response.unwrap_or_else(|problem| render_problem(problem, request.parts())))
}

async fn respond(service: &CardDav, request: &mut ApiRequest) -> ApiResult {
    request.caller.rights().narrow(Collection::Contacts, "")?;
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
