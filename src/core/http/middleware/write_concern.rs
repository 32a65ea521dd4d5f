//! The header `Grapevine-Write-Concern`, and the response to a write that was not confirmed.

use axum::{
    body::{Body, to_bytes},
    http::{HeaderMap, HeaderName, Response, StatusCode, header},
    response::IntoResponse as _,
};
use grapevine_api::{InvalidWriteConcern, WriteConcern};
use grapevine_service::{Caller, Service};
use serde_json::{Value, json};

use crate::{
    problem::Problem,
    request::{
        body::{JSON_LINES, SESSION_TOKEN},
        header_lookup,
    },
};

const WRITE_CONCERN: HeaderName = HeaderName::from_static("grapevine-write-concern");
/// The problem leaves out a larger body of the response that it replaces.
const MAX_BODY_BYTES: usize = 16 * 1_024 * 1_024;

/// Reads the write concern of a request, if it names one.
pub(super) fn read(headers: &HeaderMap) -> Result<Option<WriteConcern>, Problem> {
    let malformed = |detail: String| Problem::malformed(WriteConcern::HEADER, detail);
    let text = header_lookup::single(headers, &WRITE_CONCERN)
        .map_err(|_| malformed("the header is given twice".to_owned()))?;
    let concern = text.map(str::parse).transpose();
    concern.map_err(|error: InvalidWriteConcern| malformed(error.to_string()))
}

/// Returns `response` once the writes of its request meet their concern. Otherwise returns a
/// problem that contains it.
pub(super) async fn confirmed(
    service: &Service,
    caller: &Caller,
    response: Response<Body>,
) -> Response<Body> {
    // A client that repeats a deletion takes 404 as success.
    let status = response.status();
    if !status.is_success() && status != StatusCode::NOT_FOUND {
        return response;
    }
    // A streamed import still writes, and confirms its writes at its end.
    let content_type = response.headers().get(header::CONTENT_TYPE);
    if content_type.is_some_and(|value| value == JSON_LINES) {
        return response;
    }
    let Err(error) = service.confirmations.confirm(caller).await else {
        return response;
    };
    let (parts, body) = response.into_parts();
    let mut result = json!({"status": status.as_u16()});
    let content_type = parts.headers.get(header::CONTENT_TYPE);
    if content_type.is_some_and(|value| value == "application/json")
        && let Ok(body) = to_bytes(body, MAX_BODY_BYTES).await
        && let Ok(value) = serde_json::from_slice::<Value>(&body)
    {
        result["value"] = value;
    }
    let mut problem = Problem::from(error).with("result", result);
    for name in [SESSION_TOKEN, header::LOCATION] {
        if let Some(value) = parts.headers.get(&name) {
            problem = problem.with_header(name, value.clone());
        }
    }
    problem.into_response()
}
