//! `/v1/bundle` and `/v1/backup`: exports and imports bundles.
//!
//! An imported bundle is first written to a private temporary file, because it must be complete
//! before any of it is applied. An export that fails halfway ends without its last part, so the
//! receiver sees that the file is incomplete.

use std::time::Duration;

use axum::http::{HeaderValue, StatusCode};
use grapevine_api::{BackupStatus, BundleImported, BundleToken, ExportBody, FILE_KEY_HEADER};
use grapevine_model::MAX_CUT_BYTES;
use grapevine_service::{Caller, ServiceError};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    openapi::describe::SkipDamagedHeader,
    request::{
        ApiRequest, ApiResult, body::parse, content, empty, ok_json, query::flag,
        streamed::streamed,
    },
    server::body_file::spool,
};

/// The longest that an import may take after its file has arrived.
pub(crate) const MAX_IMPORT_TIME: Duration = Duration::from_hours(1);
/// The maximum size of an imported bundle: 64 GiB.
pub(crate) const MAX_BUNDLE_BYTES: u64 = 64 * 1_024 * 1_024 * 1_024;
const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/vnd.grapevine.bundle");

/// The key for a file whose secret the node does not have.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[allow(dead_code, reason = "it describes a header")]
struct FileKeyHeader {
    /// The key of this file, which `grapevine bundle import --secret-file` derives from an older
    /// cluster secret. The node then leaves out the access tokens and members of the file.
    #[param(rename = "Grapevine-File-Key", pattern = "^[0-9a-fA-F]{64}$")]
    key: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ImportQuery {
    /// Also accept the file of a leaf that is locked out.
    #[param(value_type = Option<bool>, example = false)]
    locked_out: Option<String>,
}

/// Export a bundle
///
/// With a cluster secret, the file is encrypted and authenticated. It is either for the hubs or
/// for one leaf.
#[utoipa::path(
    post, path = "/v1/bundle/export", tag = "admin: backups", operation_id = "exportBundle",
    params(SkipDamagedHeader),
    request_body(content = Option<ExportBody>, example = json!({"since": null})),
    responses(
        (status = 200, description = "The bundle", content(("application/vnd.grapevine.bundle"))),
        (status = 409, description = "The recipient is unknown or locked out")
    )
)]
pub(crate) async fn export(mut request: ApiRequest) -> ApiResult {
    // The token of an old cluster can be larger than any other body.
    request.caller.rights().check_sees_cluster()?;
    let bytes = request.bytes(MAX_CUT_BYTES * 3 / 2).await?;
    let ExportBody { since, recipient } = parse(request.headers(), &bytes)?.unwrap_or_default();
    let bundle = request
        .state
        .bundles
        .export(&request.caller, since.as_deref(), recipient.as_deref())
        .await?;
    respond(&request.caller, bundle).await
}

/// Get a token for everything that this node holds
///
/// Give it to another node as `since`: that node then exports only what is missing here.
#[utoipa::path(
    get, path = "/v1/bundle/token", tag = "admin: backups", operation_id = "getBundleToken",
    responses((status = 200, description = "The bundle token", body = BundleToken))
)]
pub(crate) async fn token(request: ApiRequest) -> ApiResult {
    ok_json(&request.state.bundles.token(&request.caller).await?)
}

/// Import a bundle
///
/// The file is checked to its end before any of it is applied. A second import of the same file
/// changes nothing. A node that was evicted rejoins from a bundle that was exported without a token.
///
/// A hub needs the role `admin`, and a leaf that has joined by invitation the role `write` for all
/// data. The bundle of a new leaf is also its request to join. From a leaf that was evicted or
/// replaced, a hub takes only that leaf's own writes.
#[utoipa::path(
    post, path = "/v1/bundle", tag = "admin: backups", operation_id = "importBundle",
    params(ImportQuery, FileKeyHeader),
    request_body(
        content(("application/octet-stream")),
        description = "A bundle that another node exported"
    ),
    responses(
        (
            status = 200,
            description = "The result; `data` counts the created, changed and deleted items",
            body = BundleImported
        ),
        (
            status = 409,
            description = "The bundle is not sealed for this node, is from a leaf that is \
                unknown or locked out, belongs to another cluster, has times far in the future, \
                needs data that this node does not hold, or one of the two nodes was evicted and \
                cannot rejoin from it"
        )
    )
)]
pub(crate) async fn post(mut request: ApiRequest<ImportQuery>) -> ApiResult {
    let accepts_locked_out = flag("locked_out", request.query.locked_out.as_deref())?;
    let body = request.take_body();
    let key = request.headers().get(FILE_KEY_HEADER);
    let key = key.map(|key| key.to_str().unwrap_or_default());
    let import = request.state.bundles.begin_import(&request.caller, key)?;
    let file = spool(&request.state.spool, body, "bundle", MAX_BUNDLE_BYTES).await?;
    ok_json(&import.run(file, accepts_locked_out).await?)
}

/// Download a backup of this node
///
/// The backup has everything that this node holds at this moment. Writes go on meanwhile. A node
/// makes one backup at a time. With a cluster secret, the file is encrypted, and a restore needs
/// that secret. A leaf lacks it, and makes no backup.
#[utoipa::path(
    get, path = "/v1/backup", tag = "admin: backups", operation_id = "backUp",
    params(SkipDamagedHeader),
    responses((
        status = 200, description = "The backup; `grapevine restore` reads it",
        content(("application/vnd.grapevine.bundle"))
    ), (status = 409, description = "This node is a leaf"))
)]
pub(crate) async fn backup(request: ApiRequest) -> ApiResult {
    respond(
        &request.caller,
        request.state.backups.create(&request.caller).await?,
    )
    .await
}

/// Check whether a backup would be complete
///
/// A backup lacks data while the node is damaged or catches up. Other members may be off.
#[utoipa::path(
    get, path = "/v1/backup/status", tag = "admin: backups", operation_id = "getBackupStatus",
    responses(
        (status = 200, description = "The state of this node", body = BackupStatus),
        (status = 409, description = "This node is a leaf")
    )
)]
pub(crate) async fn backup_status(request: ApiRequest) -> ApiResult {
    ok_json(&request.state.backups.status(&request.caller).await?)
}

/// Confirm that the last backup is saved
///
/// Call this on the same node when the file is durable. The metric
/// `grapevine_backup_timestamp_seconds` counts only confirmed backups.
#[utoipa::path(
    post, path = "/v1/backup/confirm", tag = "admin: backups", operation_id = "confirmBackup",
    responses(
        (status = 204, description = "The node has recorded the backup"),
        (status = 409, description = "The last backup was incomplete, or there was none")
    )
)]
pub(crate) async fn confirm_backup(request: ApiRequest) -> ApiResult {
    request.state.backups.confirm(&request.caller).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

async fn respond(
    caller: &Caller,
    pieces: impl Iterator<Item = Result<Vec<u8>, ServiceError>> + Send + 'static,
) -> ApiResult {
    Ok(content(
        StatusCode::OK,
        MEDIA_TYPE,
        streamed(caller, pieces).await?,
    ))
}
