//! Decides which part of the protocol answers a request.

use axum::http::{HeaderValue, StatusCode, header};
use grapevine_contacts::CardVersion;
use grapevine_service::{Caller, ServiceError};

use super::{
    path::Resource,
    propfind, report,
    request::Request,
    response::{Content, DavResponse, Refusal},
};
use crate::CardDav;

/// What clients can do here, for the header `Allow`.
const METHODS: HeaderValue =
    HeaderValue::from_static("OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, REPORT");
/// The supported parts of `WebDAV` (RFC 4918, section 10.1; RFC 6352, section 6.1).
const SUPPORTED: HeaderValue = HeaderValue::from_static("1, 3, access-control, addressbook");

/// Returns true if a request with this method only reads.
#[must_use]
pub(crate) fn is_read(method: &str) -> bool {
    ["GET", "HEAD", "OPTIONS", "PROPFIND", "REPORT"].contains(&method)
}

/// Answers a request.
pub(crate) async fn handle(
    service: &CardDav,
    caller: &Caller,
    request: Request<'_>,
) -> Result<DavResponse, ServiceError> {
    let Some(resource) = Resource::from_path(request.path) else {
        let detail = format!("{} is not a path of the address book", request.path);
        // The collection for a new card does not exist (RFC 4918, section 9.7.1).
        return Err(match request.method {
            "PUT" => ServiceError::conflict(None, detail),
            _ => ServiceError::NotFound(detail),
        });
    };
    let result = match (request.method, &resource) {
        ("OPTIONS", _) => Ok(DavResponse::new(StatusCode::OK)),
        ("PROPFIND", _) => propfind::propfind(service, caller, &resource, &request).await,
        ("PROPPATCH", _) => propfind::proppatch(service, caller, &resource, &request).await,
        ("REPORT", _) => report::report(service, caller, &resource, &request).await,
        ("GET" | "HEAD", Resource::Card(name)) => get(service, caller, name, request).await,
        ("PUT", Resource::Card(name)) => put(service, caller, name, request).await,
        ("DELETE", Resource::Card(name)) => {
            let deleted = service.delete_card(caller, name, request.preconditions);
            let deleted = deleted.await.map_err(Refusal::from);
            deleted.map(|()| DavResponse::new(StatusCode::NO_CONTENT))
        }
        _ => Ok(DavResponse::new(StatusCode::METHOD_NOT_ALLOWED)),
    };
    let mut response = result.or_else(Refusal::into_response)?;
    // Evolution takes the address book for read-only unless it announces the methods of its cards.
    let methods = match (response.status, resource) {
        (StatusCode::METHOD_NOT_ALLOWED, Resource::Root | Resource::Principal | Resource::Book) => {
            HeaderValue::from_static("OPTIONS, PROPFIND, PROPPATCH, REPORT")
        }
        _ => METHODS,
    };
    response.headers.insert(header::ALLOW, methods);
    response.headers.insert("dav", SUPPORTED);
    Ok(response)
}

async fn get(
    service: &CardDav,
    caller: &Caller,
    name: &str,
    request: Request<'_>,
) -> Result<DavResponse, Refusal> {
    let accept = request.headers.get(header::ACCEPT);
    let accept = accept.and_then(|accept| accept.to_str().ok());
    let accept = accept.unwrap_or_default().replace(['"', ' '], "");
    let version = if accept.contains("version=4.0") {
        CardVersion::V4
    } else {
        CardVersion::V3
    };
    let program = request.program(caller);
    let (tag, text) = service.card(caller, &program, name, version).await?;
    request.preconditions.check_match(Some(tag.clone()))?;
    let mut response = DavResponse::new(StatusCode::OK);
    if request.preconditions.is_unchanged(Some(&tag)) {
        response.status = StatusCode::NOT_MODIFIED;
    } else {
        response.content = Content::Card(text);
    }
    let tag = HeaderValue::try_from(tag.to_string()).map_err(ServiceError::internal)?;
    response.headers.insert(header::ETAG, tag);
    Ok(response)
}

async fn put(
    service: &CardDav,
    caller: &Caller,
    name: &str,
    request: Request<'_>,
) -> Result<DavResponse, Refusal> {
    let (card, program) = ((name, request.body), request.program(caller));
    let put = service.put_card(caller, card, program, request.preconditions);
    let written = put.await.map_err(|error| {
        Refusal::from_card_error(error, name, grapevine_http::path_prefix(request.headers))
    })?;
    let mut response = DavResponse::new(if written.is_new {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    });
    // Without a tag, the program fetches the stored card (RFC 9110, section 9.3.4).
    if let Some(tag) = written.tag {
        let tag = HeaderValue::try_from(tag.to_string()).map_err(ServiceError::internal)?;
        response.headers.insert(header::ETAG, tag);
    }
    Ok(response)
}
