//! `/v1/files`: reads a whole file, and deletes unused files.

use std::time::Duration;

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use grapevine_api::{FileInfo, PruneFilesBody, PruneFilesReport};
use grapevine_model::kv::DEFAULT_CONTENT_TYPE;
use grapevine_service::Tag;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    openapi::describe::{ConditionalHeaders, FilePath, SessionTokenHeader},
    request::{
        ApiRequest, ApiResult, Path, content, ok_json, streamed::streamed, tagged_response,
        with_token,
    },
};

/// The extra time for checking the parts of a file before the response begins.
pub(crate) const MAX_VERIFY_TIME: Duration = Duration::from_secs(60);
/// A longer type or name is left out, because a proxy takes a node with huge headers for broken.
const MAX_HEADER_TEXT_BYTES: usize = 255;
const ESCAPED_IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct FileQuery {
    /// The key of the map that names the file. The default is the map that it was attached to.
    #[param(example = "orders/17", min_length = 1, max_length = 1024)]
    record: Option<String>,
}

/// Get a whole file
///
/// The node checks the size and the hash that the record has for the file. The token must allow
/// reading that map, and the key-values of the file. The `ETag` is the SHA-256 hash.
#[utoipa::path(
    get, path = "/v1/files/{*key}", tag = "advanced: files", operation_id = "getFile",
    params(FilePath, FileQuery, ConditionalHeaders, SessionTokenHeader),
    responses(
        (status = 200, description = "The file, with its content type", content(("*/*"))),
        (status = 404, description = "The record does not name this file"),
        (status = 409, description = "A part has not arrived yet, or does not match the record")
    )
)]
pub(crate) async fn get(Path(key): Path<String>, request: ApiRequest<FileQuery>) -> ApiResult {
    let preconditions = request.preconditions()?;
    let caller = &request.caller;
    let record = request.query.record.as_deref();
    let file = request
        .state
        .reads
        .open_file(caller, &request.session, key, record)
        .await?;
    let tag = Tag::new(file.info.sha256.clone());
    let mut response = tagged_response(&preconditions, &tag, || response_head(&file.info))?;
    if response.status() == StatusCode::OK {
        file.verify(caller).await?;
        *response.body_mut() = streamed(caller, file).await?;
    }
    Ok(response)
}

/// Returns the response without its body. Users choose the content, so a browser must save it and
/// not show it as a page.
fn response_head(info: &FileInfo) -> Response {
    let fits = |text: &&str| (1..=MAX_HEADER_TEXT_BYTES).contains(&text.len());
    let media_type = Some(info.media_type.as_str())
        .filter(fits)
        .and_then(|text| HeaderValue::try_from(text).ok())
        .unwrap_or(HeaderValue::from_static(DEFAULT_CONTENT_TYPE));
    let disposition = info.name.as_deref().filter(fits).and_then(|name| {
        let name = utf8_percent_encode(name, ESCAPED_IN_NAME);
        HeaderValue::try_from(format!("attachment; filename*=UTF-8''{name}")).ok()
    });
    let disposition = disposition.unwrap_or(HeaderValue::from_static("attachment"));
    let mut response = content(StatusCode::OK, media_type, Body::empty());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_DISPOSITION, disposition);
    headers.insert(header::CONTENT_LENGTH, info.size.into());
    response
}

/// Delete unused files
///
/// It deletes the old files that no map or conflict names. All members must be reachable, because
/// each of them can have such a map. Repeat it after an error.
#[utoipa::path(
    post, path = "/v1/admin/files/prune", tag = "admin: cluster", operation_id = "pruneFiles",
    params(SessionTokenHeader),
    request_body(content = PruneFilesBody, example = json!({"prefix": "orders/", "dry_run": true})),
    responses(
        (status = 200, description = "The unused files", body = PruneFilesReport),
        (status = 504, description = "A member may have writes that this node lacks")
    )
)]
pub(crate) async fn prune(mut request: ApiRequest) -> ApiResult {
    let body: PruneFilesBody = request.json().await?;
    let prune = request
        .state
        .unused_files
        .prune(&request.caller, request.session, body);
    let (report, token) = Box::pin(prune).await?;
    Ok(with_token(ok_json(&report)?, &token))
}
