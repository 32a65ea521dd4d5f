//! `/v1/conflicts` and `/v1/maps/{key}/conflicts`: lists and settles conflicts.

use grapevine_api::{Conflict, ConflictCounts, Nothing, Page};
use grapevine_model::{Collection, EntityId, Role, conflict::Settlement};
use grapevine_service::{MapCommand, PageRequest};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    live::filter::read_filter,
    openapi::describe::{
        ConditionalHeaders, FencingHeaders, MapPath, PreferHeader, SessionTokenHeader,
    },
    request::{ApiRequest, ApiResult, Cursor, Limit, ListKind, PageQuery, Path, ok_json, page},
};

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ConflictsQuery {
    /// Only this collection. The list is empty if the collection keeps no conflicts.
    #[param(
        example = "maps",
        pattern = "^(contacts|counters|kv|maps|sets|topics)$"
    )]
    collection: Option<String>,
    /// Only the keys that begin with this text.
    #[serde(default)]
    #[param(example = "settings-")]
    prefix: String,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

/// The conflict that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it only describes a part of a path")]
pub struct ConflictPath {
    /// The `id` of the conflict, from the list of conflicts.
    #[param(
        example = "0a1b2c3d4e5f",
        min_length = 1,
        max_length = 64,
        pattern = "^[0-9a-f]+$"
    )]
    conflict: String,
}

/// List all conflicts
///
/// A conflict is a value that lost a merge and that the writer of the winning value had not seen.
/// The list is sorted by collection and key. It has only the keys that the access token allows.
#[utoipa::path(
    get, path = "/v1/conflicts", tag = "data: conflicts", operation_id = "listAllConflicts",
    params(ConflictsQuery, SessionTokenHeader),
    responses((status = 200, description = "A page", body = Page<Conflict>))
)]
pub(crate) async fn list_all(request: ApiRequest<ConflictsQuery>) -> ApiResult {
    let query = &request.query;
    let filter = read_filter(
        query.collection.as_deref(),
        &query.prefix,
        None,
        None,
        false,
    )?;
    let page_request = PageRequest {
        prefix: filter.prefix,
        ..query.cursor.page(ListKind::Conflicts, query.limit.0)?
    };
    let conflicts = request.state.conflicts.list(
        &request.caller,
        &request.session,
        filter.collection,
        page_request,
    );
    page(ListKind::Conflicts, conflicts.await?)
}

/// Count the conflicts
#[utoipa::path(
    get, path = "/v1/conflicts/count", tag = "advanced: conflicts", operation_id = "countConflicts",
    params(SessionTokenHeader),
    responses((status = 200, description = "The counts", body = ConflictCounts))
)]
pub(crate) async fn count(request: ApiRequest) -> ApiResult {
    ok_json(
        &request
            .state
            .conflicts
            .counts(&request.caller, &request.session)
            .await?,
    )
}

/// Responds with a page of the conflicts of one item.
pub async fn list_of_item(id: EntityId, request: ApiRequest<PageQuery>) -> ApiResult {
    let page_request = request.query.page(ListKind::ItemConflicts)?;
    let state = &request.state;
    let conflicts = state
        .conflicts
        .list_item(&request.caller, &request.session, id, page_request);
    page(ListKind::ItemConflicts, conflicts.await?)
}

/// List the conflicts of a map
#[utoipa::path(
    get, path = "/v1/maps/{key}/conflicts", tag = "advanced: conflicts",
    operation_id = "listMapConflicts",
    params(MapPath, PageQuery, SessionTokenHeader),
    responses(
        (status = 200, description = "A page", body = Page<Conflict>),
        (status = 404, description = "")
    )
)]
pub(crate) async fn list(Path(key): Path<String>, request: ApiRequest<PageQuery>) -> ApiResult {
    list_of_item(EntityId::new(Collection::Maps, key)?, request).await
}

/// Set a field of a map to the conflicting value
///
/// The other conflicts stay. A value that was written after you read the conflict becomes one.
#[utoipa::path(
    post, path = "/v1/maps/{key}/conflicts/{conflict}/choose", tag = "data: conflicts",
    operation_id = "chooseMapConflict",
    params(
        MapPath, ConflictPath, ConditionalHeaders, PreferHeader, FencingHeaders, SessionTokenHeader
    ),
    request_body(content = Option<Nothing>),
    responses(
        (
            status = 200, description = "The fields", body = Object,
            headers(("Grapevine-Expires" = String))
        ),
        (
            status = 204, description = "Written, with `Prefer: return=minimal`",
            headers(("Grapevine-Expires" = String))
        ),
        (
            status = 404,
            description = "The map has no such conflict, or the conflict is already settled"
        )
    )
)]
pub(crate) async fn choose(
    Path((key, conflict)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    settle(request, key, conflict, Settlement::Choose).await
}

/// Dismiss a conflict of a map
///
/// The current value stays, and so do the other conflicts.
#[utoipa::path(
    post, path = "/v1/maps/{key}/conflicts/{conflict}/dismiss", tag = "data: conflicts",
    operation_id = "dismissMapConflict",
    params(
        MapPath, ConflictPath, ConditionalHeaders, PreferHeader, FencingHeaders, SessionTokenHeader
    ),
    request_body(content = Option<Nothing>),
    responses(
        (
            status = 200, description = "The fields", body = Object,
            headers(("Grapevine-Expires" = String))
        ),
        (
            status = 204, description = "Written, with `Prefer: return=minimal`",
            headers(("Grapevine-Expires" = String))
        ),
        (
            status = 404,
            description = "The map has no such conflict, or the conflict is already settled"
        )
    )
)]
pub(crate) async fn dismiss(
    Path((key, conflict)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    settle(request, key, conflict, Settlement::Dismiss).await
}

async fn settle(
    mut request: ApiRequest,
    key: String,
    conflict: String,
    settlement: Settlement,
) -> ApiResult {
    let id = EntityId::new(Collection::Maps, key)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let Nothing {} = request.json_or_default().await?;
    let command = MapCommand::Settle(conflict, settlement, request.return_preference());
    request.write(id, command, preconditions).await
}
