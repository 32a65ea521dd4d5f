//! Decides which part of the protocol answers a request.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use grapevine_contacts::CardVersion;
use grapevine_http::request::body::empty;
use grapevine_service::{ServiceError, Tag};

use super::{
    path::Resource,
    propfind, report,
    request::Request,
    response::{DavResult, Refusal},
};

/// The supported methods, for the header `Allow`.
const METHODS: HeaderValue =
    HeaderValue::from_static("OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, REPORT");
/// The supported parts of `WebDAV` (RFC 4918, section 10.1; RFC 6352, section 6.1).
const SUPPORTED: HeaderValue = HeaderValue::from_static("1, 3, access-control, addressbook");

/// The methods that change nothing.
pub(crate) const READ_METHODS: &[&str] = &["GET", "HEAD", "OPTIONS", "PROPFIND", "REPORT"];

/// Answers a request.
pub(crate) async fn handle(request: Request<'_>) -> Result<Response, ServiceError> {
    let Some(resource) = Resource::from_path(request.path) else {
        let detail = format!("{} is not a path of the address book", request.path);
        // The collection for a new card does not exist (RFC 4918, section 9.7.1).
        return Err(match request.method {
            "PUT" => ServiceError::conflict(None, detail),
            _ => ServiceError::NotFound(detail),
        });
    };
    let result = match (request.method, &resource) {
        ("OPTIONS", _) => Ok(empty(StatusCode::OK)),
        ("PROPFIND", _) => propfind::propfind(&resource, &request).await,
        ("PROPPATCH", _) => propfind::proppatch(&resource, &request).await,
        ("REPORT", _) => report::report(&resource, &request).await,
        ("GET" | "HEAD", Resource::Card(name)) => get(name, request).await,
        ("PUT", Resource::Card(name)) => put(name, request).await,
        ("DELETE", Resource::Card(name)) => {
            let deleted = request.client.delete_card(name, request.preconditions);
            let deleted = deleted.await.map_err(Refusal::from);
            deleted.map(|()| empty(StatusCode::NO_CONTENT))
        }
        _ => Ok(empty(StatusCode::METHOD_NOT_ALLOWED)),
    };
    let mut response = result.or_else(Refusal::into_response)?;
    // Evolution takes the address book for read-only unless it announces the methods of its cards.
    let methods = match (response.status(), resource) {
        (StatusCode::METHOD_NOT_ALLOWED, Resource::Root | Resource::Principal | Resource::Book) => {
            HeaderValue::from_static("OPTIONS, PROPFIND, PROPPATCH, REPORT")
        }
        _ => METHODS,
    };
    response.headers_mut().insert(header::ALLOW, methods);
    response.headers_mut().insert("dav", SUPPORTED);
    Ok(response)
}

async fn get(name: &str, request: Request<'_>) -> DavResult {
    let accept = request.headers.get(header::ACCEPT);
    let accept = accept.and_then(|accept| accept.to_str().ok());
    let accept = accept.unwrap_or_default().replace(['"', ' '], "");
    let version = if accept.contains("version=4.0") {
        CardVersion::V4
    } else {
        CardVersion::V3
    };
    let (tag, text) = request.client.card(name, version).await?;
    request.preconditions.check_match(Some(&tag))?;
    if request.preconditions.is_unchanged(Some(&tag)) {
        return with_tag(empty(StatusCode::NOT_MODIFIED), Some(tag));
    }
    let media_type = [(header::CONTENT_TYPE, "text/vcard; charset=utf-8")];
    with_tag((media_type, text).into_response(), Some(tag))
}

async fn put(name: &str, request: Request<'_>) -> DavResult {
    let client = &request.client;
    let put = client.put_card(name, request.body, request.preconditions);
    let written = put.await.map_err(|error| {
        Refusal::from_card_error(error, name, grapevine_http::path_prefix(request.headers))
    })?;
    let response = empty(if written.is_new {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    });
    // Without a tag, the program fetches the stored card (RFC 9110, section 9.3.4).
    with_tag(response, written.tag)
}

fn with_tag(mut response: Response, tag: Option<Tag>) -> DavResult {
    if let Some(tag) = tag {
        let tag = HeaderValue::try_from(tag.to_string()).map_err(ServiceError::internal)?;
        response.headers_mut().insert(header::ETAG, tag);
    }
    Ok(response)
}
