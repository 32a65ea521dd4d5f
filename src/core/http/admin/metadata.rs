//! `/v1/metadata`: the part of a dump that no other list shows.

use axum::http::StatusCode;
use grapevine_api::{BatchResults, Page, WriteResult};
use grapevine_service::{MetadataItem as LoadedItem, ServiceError};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::{
    data::batch::MAX_WRITES_PER_BATCH,
    openapi::describe::{SessionTokenHeader, SkipDamagedHeader},
    problem::Problem,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, ok_json, page, with_token},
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

/// The items to load.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct MetadataBody {
    /// The holders of `fences` are written first, and then the others in their order.
    #[schema(value_type = Vec<MetadataItem>, max_items = 1000)]
    items: Vec<LoadedItem>,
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
/// For `grapevine load`, as an admin. An item that is refused does not stop the others. It is safe
/// to repeat.
#[utoipa::path(
    post, path = "/v1/metadata", tag = "admin: backups", operation_id = "loadMetadata",
    params(SessionTokenHeader),
    request_body(
        content = MetadataBody,
        example = json!({"items": [
            {"collection": "fences", "key": "nightly-report", "data": {"holder": 7}}
        ]})
    ),
    responses((
        status = 200, description = "The results, in the order of the items", body = BatchResults,
        example = json!({"results": [{"status": 204}]})
    ))
)]
pub(crate) async fn post(mut request: ApiRequest) -> ApiResult {
    let MetadataBody { items } = request.json().await?;
    if items.len() > MAX_WRITES_PER_BATCH {
        let detail = format!("items must be a list of at most {MAX_WRITES_PER_BATCH} items");
        return Err(Problem::invalid("items", detail));
    }
    let metadata = &request.state.metadata;
    let (results, token) = metadata
        .load(&request.caller, request.session, items)
        .await?;
    let results = results.into_iter().map(result).collect::<Result<_, _>>()?;
    Ok(with_token(ok_json(&BatchResults { results })?, &token))
}

/// A failure of the cluster fails the whole request, so that the client sends it again.
fn result(loaded: Result<(), ServiceError>) -> Result<WriteResult, Problem> {
    let (status, problem) = match loaded.map_err(Problem::from) {
        Ok(()) => (StatusCode::NO_CONTENT, None),
        Err(problem) if problem.status().is_server_error() => return Err(problem),
        Err(problem) => {
            let (status, problem) = problem.into_parts();
            (status, Some(problem))
        }
    };
    Ok(WriteResult {
        status: status.as_u16(),
        etag: None,
        value: None,
        problem,
    })
}
