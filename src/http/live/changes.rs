//! `/v1/changes`: the changes that a client has not seen, from any node, with a token to continue from.

use axum::http::StatusCode;

use super::watch::{read_filter, read_position};
use crate::{
    api::ChangesPage,
    http::{
        openapi::describe::{Prefixed, Seen},
        request::{
            api_request::{Answer, ApiRequest, limit_of},
            body::json,
        },
    },
};

/// List the changes since a token
///
/// The list has contacts, counters, key-values, maps and members of sets, and also deletions. A token is valid for
/// seven days, on every node, for the same `collection` and `prefix`.
#[utoipa::path(get, path = "/v1/changes", tag = "offline", operation_id = "getChanges",
    params(("since" = Option<String>, Query, description = "The `token` of the last page: list only later changes", max_length = 100), ("limit" = Option<u16>, Query, description = "The maximum number of entities in a page; the default is 100", example = 10, minimum = 1, maximum = 1000), ("collection" = Option<String>, Query, description = "Only this collection", example = "kv", pattern = "^(contacts|counters|kv|maps|sets)$"), Prefixed, Seen),
    responses((status = 200, description = "A page; if `next` is not null, request the next page with it as `since`", body = ChangesPage), (status = 410, description = "The token is too old: start again without it")))]
pub(in crate::http) async fn get(request: ApiRequest) -> Answer {
    let parameters = request.parameters(&["since", "limit", "collection", "prefix"])?;
    let since = read_position("since", parameters.text("since"))?;
    let limit = limit_of(&parameters)?;
    let filter = read_filter(&parameters)?;
    let changes = request
        .state
        .changes(&request.caller, &request.session, filter, since, limit);
    json(StatusCode::OK, &changes.await?)
}
