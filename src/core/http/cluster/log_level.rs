//! `/v1/admin/log-level`: reads and changes the log level until the next restart.

use grapevine_api::LogLevel;

use crate::request::{ApiRequest, ApiResult, ok_json};

/// Get the log level
#[utoipa::path(
    get, path = "/v1/admin/log-level", tag = "admin: cluster", operation_id = "getLogLevel",
    responses(
        (status = 200, description = "The log level, or levels by module", body = LogLevel),
        (status = 409, description = "The log of this process is not managed by Grapevine")
    )
)]
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    ok_json(&grapevine_service::log_level(&request.caller)?)
}

/// Set the log level
///
/// The level is valid until the next restart. `null` restores the level with which the node
/// started.
#[utoipa::path(
    put, path = "/v1/admin/log-level", tag = "admin: cluster", operation_id = "setLogLevel",
    request_body(content = LogLevel, example = json!({"level": null})),
    responses(
        (status = 200, description = "The log level, or levels by module", body = LogLevel),
        (status = 409, description = "The log of this process is not managed by Grapevine")
    )
)]
pub(crate) async fn put(mut request: ApiRequest) -> ApiResult {
    let level: LogLevel = request.json().await?;
    let level = grapevine_service::set_log_level(&request.caller, &level)?;
    ok_json(&level)
}
