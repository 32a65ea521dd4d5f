//! `/v1/admin/users`: shows, limits, blocks and erases the users of an application.

use grapevine_api::{BlockBody, PurgeBody, PurgeReport, QuotaBody, RuleReport, UsersReport};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ok_json, query::Limit, with_token},
};

const DEFAULT_LIMIT: usize = 20;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct UsersQuery {
    /// The number of largest prefixes, and of busiest users; 20 by default.
    #[param(value_type = Option<u16>, example = 20, minimum = 1, maximum = 1000)]
    limit: Option<Limit>,
}

/// Show who stores and requests the most
///
/// The requests are those that the responding node has received.
#[utoipa::path(
    get, path = "/v1/admin/users", tag = "admin: access", operation_id = "getUsers",
    params(UsersQuery),
    responses((status = 200, description = "The prefixes and the users", body = UsersReport))
)]
pub(crate) async fn get(request: ApiRequest<UsersQuery>) -> ApiResult {
    let limit = request.query.limit.map_or(DEFAULT_LIMIT, |limit| limit.0);
    ok_json(
        &request
            .state
            .user_rules
            .report(&request.caller, limit)
            .await?,
    )
}

/// Block or unblock a user
///
/// Each node that has received a block responds to the user with 401, and ends the user's streams
/// and Redis connections.
#[utoipa::path(
    put, path = "/v1/admin/users/block", tag = "admin: access", operation_id = "setUserBlock",
    request_body(content = BlockBody, example = json!({"user": "eve", "blocked": true})),
    responses((status = 200, description = "The change is stored", body = RuleReport))
)]
pub(crate) async fn block(mut request: ApiRequest) -> ApiResult {
    let body: BlockBody = request.json().await?;
    ok_json(
        &request
            .state
            .user_rules
            .set_block(&request.caller, body)
            .await?,
    )
}

/// Set the quota of a prefix
#[utoipa::path(
    put, path = "/v1/admin/users/quota", tag = "admin: access", operation_id = "setQuota",
    request_body(
        content = QuotaBody, example = json!({"prefix": "teams/red/", "bytes": 500_000_000})
    ),
    responses((status = 200, description = "The change is stored", body = RuleReport))
)]
pub(crate) async fn quota(mut request: ApiRequest) -> ApiResult {
    let body: QuotaBody = request.json().await?;
    ok_json(
        &request
            .state
            .user_rules
            .set_quota(&request.caller, body)
            .await?,
    )
}

/// Purge a prefix, or the data of a user
///
/// It deletes the data in all collections, with its conflicts. Writes that have not arrived yet
/// stay. So first block the user, and wait until the members agree. Repeat it after an error.
#[utoipa::path(
    post, path = "/v1/admin/users/purge", tag = "admin: access", operation_id = "purgeUserData",
    params(SessionTokenHeader),
    request_body(content = PurgeBody, example = json!({"prefix": "users/eve/"})),
    responses(
        (status = 200, description = "The data is deleted", body = PurgeReport),
        (status = 409, description = "The data has shared folders, which `detail` names")
    )
)]
pub(crate) async fn purge(mut request: ApiRequest) -> ApiResult {
    let body: PurgeBody = request.json().await?;
    let purge = request
        .state
        .purges
        .purge(&request.caller, request.session, body);
    let (report, token) = Box::pin(purge).await?;
    Ok(with_token(ok_json(&report)?, &token))
}
