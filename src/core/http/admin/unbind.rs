//! `POST /v1/unbind`: frees keys from their leases.

use grapevine_api::{UnbindBody, UnbindReport};

use crate::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ok_json, with_token},
};

/// Unbind keys from their leases
///
/// The key-values and maps keep their values, and every client can write them again. Writes to them
/// that are only on an absent node are lost.
///
/// An absent node may have bound further keys of the prefix or the lease. They are not bound when
/// they arrive, and a key that exists here keeps its value.
#[utoipa::path(
    post, path = "/v1/unbind", tag = "admin: cluster", operation_id = "unbind",
    params(SessionTokenHeader),
    request_body(content = UnbindBody, example = json!({"prefix": "report/", "dry_run": true})),
    responses((status = 200, description = "The keys that were bound", body = UnbindReport))
)]
pub(crate) async fn post(mut request: ApiRequest) -> ApiResult {
    let body: UnbindBody = request.json().await?;
    let (report, token) = request
        .state
        .unbinding
        .unbind(&request.caller, request.session, body)
        .await?;
    Ok(with_token(ok_json(&report)?, &token))
}
