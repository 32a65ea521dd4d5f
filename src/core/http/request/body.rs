//! Reads request bodies up to their size limit, and reads and writes JSON.

use std::{future::poll_fn, pin::Pin};

use axum::{
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::Response,
};
use grapevine_api::InvalidField;
use grapevine_model::Collection;
use grapevine_server::OutOfRequestMemory;
use grapevine_service as service;
use grapevine_service::{AccessEnded, ServiceError, access::LimitExceeded};
use grapevine_util::future::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    cursor::{self, ListKind},
    json::{check_exact, check_size},
};
use crate::{
    middleware::compression::compressible,
    problem::{Problem, ProblemKind},
};

/// The media type of a response that is streamed as lines of JSON. Such a response confirms the
/// write concern of its request itself, at its end.
pub const JSON_LINES: &str = "application/x-ndjson";
/// The header with the session token.
pub(crate) const SESSION_TOKEN: header::HeaderName =
    header::HeaderName::from_static("grapevine-token");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Most responses have at most this many headers, with those that the server adds.
const USUAL_HEADERS: usize = 12;
/// JSON Patch (RFC 6902), which is not a merge patch.
const JSON_PATCH: &str = "application/json-patch+json";

/// A body that is too large is still read up to this size, and thrown away. So a client that is
/// still sending gets the answer, not a connection reset.
const MAX_DRAINED_BYTES: usize = 64 * 1_024 * 1_024;

/// Reads the whole body. Fails if it has more than `max_bytes` bytes.
pub(crate) fn read(mut body: Body, max_bytes: usize) -> BoxFuture<'static, Result<Bytes, Problem>> {
    Box::pin(async move {
        let too_large = || {
            Problem::too_large(format!(
                "the body is too large; the limit is {max_bytes} bytes"
            ))
            .about("body")
        };
        let announced = HttpBody::size_hint(&body).lower();
        if announced > max_bytes.max(MAX_DRAINED_BYTES) as u64 {
            return Err(too_large());
        }
        let Some(first) = next(&mut body).await? else {
            return Ok(Bytes::new());
        };
        // Most bodies come in one frame and are not copied.
        if first.len() <= max_bytes && body.is_end_stream() {
            return Ok(first);
        }
        let mut bytes = first.to_vec();
        while bytes.len() <= max_bytes {
            let Some(frame) = next(&mut body).await? else {
                return Ok(bytes.into());
            };
            bytes.extend_from_slice(&frame);
        }
        drop(bytes);
        drain(&mut body).await;
        Err(too_large())
    })
}

/// Reads and discards the rest of a body, up to a limit, so that the client receives the response.
pub(crate) async fn drain(body: &mut Body) {
    let mut drained = 0;
    while drained <= MAX_DRAINED_BYTES {
        match next(body).await {
            Ok(Some(frame)) => drained += frame.len(),
            Ok(None) | Err(_) => break,
        }
    }
}

/// Returns the next bytes of a body, or `None` at its end.
pub(crate) async fn next(body: &mut Body) -> Result<Option<Bytes>, Problem> {
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
        if let Ok(data) = frame.map_err(read_failed)?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

fn read_failed(error: axum::Error) -> Problem {
    let error = error.into_inner();
    if error.is::<OutOfRequestMemory>() {
        Problem::new(ProblemKind::Overloaded, error.to_string())
    } else if error.is::<LimitExceeded>() {
        Problem::new(ProblemKind::RateLimited, error.to_string())
    } else if error.is::<AccessEnded>() {
        Problem::new(ProblemKind::Unauthorized, error.to_string())
    } else {
        Problem::malformed("body", format!("the body ended early: {error}"))
    }
}

/// Returns the media type of the body in lower case and without parameters, or `None` if there is
/// no `Content-Type`.
pub fn media_type(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else {
        return Ok(None);
    };
    let text = value.to_str().map_err(|_| {
        Problem::malformed("Content-Type", "the header `Content-Type` must be ASCII")
    })?;
    let media_type = text.split(';').next().unwrap_or_default();
    Ok(Some(media_type.trim().to_ascii_lowercase()))
}

/// Parses a body as JSON. Returns `None` if it is empty. The error names the field that is wrong.
pub(crate) fn parse<T: DeserializeOwned>(
    headers: &HeaderMap,
    bytes: &[u8],
) -> Result<Option<T>, Problem> {
    // Many clients call an empty body a form, so its content type means nothing.
    if bytes.is_empty() {
        return Ok(None);
    }
    check_is_json(headers)?;
    // Every body is an object. Serde would accept a list of the fields too.
    if bytes
        .trim_ascii_start()
        .first()
        .is_some_and(|first| b"[\"0123456789-tfn".contains(first))
    {
        return Err(Problem::invalid("body", "the body must be a JSON object"));
    }
    check_size(bytes)?;
    let value = serde_json::from_slice(bytes).map_err(|error| parse_problem::<T>(bytes, &error))?;
    check_exact(bytes)?;
    Ok(Some(value))
}

/// Explains why `bytes` are no `T`. It parses them again to find the invalid field, because
/// tracking the path of each member would slow down all valid requests.
fn parse_problem<T: DeserializeOwned>(bytes: &[u8], error: &serde_json::Error) -> Problem {
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    match serde_path_to_error::deserialize::<_, T>(&mut deserializer) {
        Err(error) if error.inner().is_data() => InvalidField::from(error).into(),
        _ => Problem::malformed("body", format!("the body is not JSON: {error}")),
    }
}

/// Refuses a body whose media type is not JSON.
pub(super) fn check_is_json(headers: &HeaderMap) -> Result<(), Problem> {
    let content_type = headers.get(header::CONTENT_TYPE);
    if content_type.is_none_or(|value| value == JSON) {
        return Ok(());
    }
    let media_type = media_type(headers)?.unwrap_or_default();
    let is_json = media_type == "application/json"
        || (media_type.starts_with("application/")
            && media_type.ends_with("+json")
            && media_type != JSON_PATCH);
    if is_json {
        return Ok(());
    }
    let detail =
        format!("{media_type} is not JSON; send `Content-Type: application/json` (curl: `--json`)");
    Err(Problem::new(ProblemKind::UnsupportedMediaType, detail).about("Content-Type"))
}

/// The first capacity of a buffer for JSON, so that it need not grow for a small entity.
const INITIAL_JSON_BYTES: usize = 512;

/// Encodes `value` as JSON.
pub fn to_json<T: Serialize>(value: &T) -> Result<Vec<u8>, ServiceError> {
    let mut bytes = Vec::with_capacity(INITIAL_JSON_BYTES);
    serde_json::to_writer(&mut bytes, value).map_err(ServiceError::internal)?;
    Ok(bytes)
}

/// Builds a JSON response from encoded bytes.
#[must_use]
pub fn json_bytes(status: StatusCode, bytes: Vec<u8>) -> Response {
    content(status, JSON, bytes.into())
}

/// Builds a response with a body.
pub(crate) fn content(status: StatusCode, content_type: HeaderValue, body: Body) -> Response {
    let mut response = empty(status);
    *response.body_mut() = body;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, content_type);
    response
}

/// Builds a JSON response.
pub fn json<T: Serialize>(status: StatusCode, value: &T) -> Result<Response, Problem> {
    Ok(json_bytes(status, to_json(value)?))
}

/// Answers with status 200 and `value` as JSON.
pub fn ok_json<T: Serialize>(value: &T) -> Result<Response, Problem> {
    json(StatusCode::OK, value)
}

/// Answers with a page of a list. It may be compressed, unless it lists access tokens.
pub fn page<P: AsRef<[u8]>>(kind: ListKind, page: service::Page<P>) -> Result<Response, Problem> {
    let response = json_bytes(StatusCode::OK, page_json(kind, page, "")?);
    if matches!(kind, ListKind::Entities(Collection::Tokens)) {
        return Ok(response);
    }
    Ok(compressible(response))
}

/// Returns the JSON of a page. `more` has further members, each after a comma.
pub fn page_json<P: AsRef<[u8]>>(
    kind: ListKind,
    page: service::Page<P>,
    more: &str,
) -> Result<Vec<u8>, ServiceError> {
    let mut json = b"{\"items\":[".to_vec();
    json.extend(page.items.join(&b','));
    json.extend_from_slice(b"],\"next\":");
    let next = page.next.map(|next| cursor::write(kind, next.as_ref()));
    json.extend(to_json(&next)?);
    json.extend_from_slice(more.as_bytes());
    json.push(b'}');
    Ok(json)
}

/// Adds the new session token to the response of a write.
#[must_use]
pub fn with_token(mut response: Response, token: &str) -> Response {
    if let Ok(token) = HeaderValue::try_from(token) {
        response.headers_mut().insert(SESSION_TOKEN, token);
    }
    response
}

/// Adds the header `Location` with the path of the new entity.
pub fn with_location(mut response: Response, path: &str) -> Result<Response, Problem> {
    let path = HeaderValue::try_from(path).map_err(|error| Problem::internal(&error))?;
    response.headers_mut().insert(header::LOCATION, path);
    Ok(response)
}

/// Builds a response without a body.
#[must_use]
pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    response.headers_mut().reserve(USUAL_HEADERS);
    *response.status_mut() = status;
    response
}
