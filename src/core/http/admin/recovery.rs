//! `POST /v1/recover`: writes data of a backup into the running cluster.

use grapevine_api::{RecoveryOptions, RecoveryReport};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    admin::bundle::MAX_BUNDLE_BYTES,
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ok_json, query::flag, with_token},
    server::body_file::spool,
};

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct RecoveryQuery {
    /// Only these collections, separated by commas; the default is all collections of users.
    #[param(example = "kv,counters")]
    collection: Option<String>,
    /// Only the keys that begin with this text.
    #[param(example = "gr")]
    prefix: Option<String>,
    /// Also replace values that differ from the backup.
    #[param(value_type = Option<bool>, example = false)]
    overwrite: Option<String>,
    /// Report the result, but write nothing.
    #[param(value_type = Option<bool>, example = true)]
    dry_run: Option<String>,
    /// Also accept a file that is not sealed with a cluster secret.
    #[param(value_type = Option<bool>, example = false)]
    foreign: Option<String>,
}

/// Recover data from a backup
///
/// Writes what the backup has and this node lacks, as new writes. Keys keep their deadlines, and no
/// key is deleted. Expired and fenced keys are skipped and listed. Repeating the request on a node
/// that has its writes changes nothing.
#[utoipa::path(
    post, path = "/v1/recover", tag = "admin: backups", operation_id = "recover",
    params(RecoveryQuery, SessionTokenHeader),
    request_body(content(("application/octet-stream")), description = "A backup"),
    responses(
        (status = 200, description = "What was recovered", body = RecoveryReport),
        (
            status = 409,
            description = "The file is not sealed with a secret of this node. Or it was exported \
                with a token, and is no backup"
        )
    )
)]
pub(crate) async fn post(mut request: ApiRequest<RecoveryQuery>) -> ApiResult {
    let body = request.take_body();
    let state = &request.state;
    let query = request.query;
    let collections = query.collection.iter().flat_map(|names| names.split(','));
    let options = RecoveryOptions {
        collections: collections.map(str::to_owned).collect(),
        prefix: query.prefix.unwrap_or_default(),
        overwrite: flag("overwrite", query.overwrite.as_deref())?,
        dry_run: flag("dry_run", query.dry_run.as_deref())?,
        foreign: flag("foreign", query.foreign.as_deref())?,
    };
    let recovery = state.recoveries.begin(&request.caller, options)?;
    let file = spool(&state.spool, body, "backup", MAX_BUNDLE_BYTES).await?;
    let (report, token) = recovery.run(request.session, file).await?;
    Ok(with_token(ok_json(&report)?, &token))
}
