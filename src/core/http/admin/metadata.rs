//! `/v1/metadata`: the part of a dump that no other list shows.

use axum::http::StatusCode;
use grapevine_api::Page;
use utoipa::ToSchema;

use crate::{
    openapi::describe::{SessionTokenHeader, SkipDamagedHeader},
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, empty, page, with_token},
};

/// The state of an entity beside its value.
#[derive(ToSchema)]
#[allow(dead_code, reason = "it describes a body")]
struct MetadataItem {
    /// The collection of the entity.
    collection: String,
    /// Its key.
    key: String,
    /// The state. Pass it on unchanged.
    data: serde_json::Value,
}

/// List metadata
///
/// For `grapevine dump`: the external counts of counters, the bindings of keys, the idempotency
/// keys and the other state that later requests depend on.
#[utoipa::path(
    get, path = "/v1/metadata/{collection}", tag = "admin: backups", operation_id = "listMetadata",
    params(
        (
            "collection" = String, Path, example = "counters",
            description = "A collection of users, `fences` or `idempotency_keys`"
        ),
        PageQuery, SkipDamagedHeader, SessionTokenHeader
    ),
    responses(
        (status = 200, description = "A page, in the order of the keys", body = Page<MetadataItem>),
        (status = 404, description = "")
    )
)]
pub(crate) async fn list(
    Path(collection): Path<String>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    let range = request.query.page(ListKind::Metadata)?;
    let items = request
        .state
        .metadata
        .list(&request.caller, &request.session, &collection, range);
    page(ListKind::Metadata, items.await?)
}

/// Load metadata
///
/// For `grapevine load`, as an admin. It is safe to repeat.
#[utoipa::path(
    post, path = "/v1/metadata", tag = "admin: backups", operation_id = "loadMetadata",
    params(SessionTokenHeader),
    request_body(
        content = MetadataItem,
        example = json!({"collection": "fences", "key": "nightly-report", "data": {"holder": 7}})
    ),
    responses(
        (status = 204, description = "The metadata is stored"),
        (status = 404, description = ""),
        (status = 409, description = "")
    )
)]
pub(crate) async fn post(mut request: ApiRequest) -> ApiResult {
    let item = request.json().await?;
    let token = request
        .state
        .metadata
        .load(&request.caller, request.session, item);
    Ok(with_token(empty(StatusCode::NO_CONTENT), &token.await?))
}
