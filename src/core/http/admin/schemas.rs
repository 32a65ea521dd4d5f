//! `/v1/schemas`: the JSON Schemas of the maps under a prefix.

use axum::http::StatusCode;
use grapevine_api::{InvalidRecord, Page, SchemaEntry};
use grapevine_model::{Collection, Role};
use grapevine_service::SchemaAdmin;

use crate::{
    openapi::describe::{SchemaPath, SessionTokenHeader},
    request::{ApiRequest, ApiResult, ListKind, Path, empty, ok_json, page, query::PageQuery},
};

/// List the schemas
///
/// It needs a token without a limit.
#[utoipa::path(
    get, path = "/v1/schemas", tag = "admin: schemas", operation_id = "listSchemas",
    params(PageQuery),
    responses((
        status = 200, description = "A page, in the order of the prefixes", body = Page<SchemaEntry>
    ))
)]
pub(crate) async fn list(request: ApiRequest<PageQuery>) -> ApiResult {
    let kind = ListKind::Entities(Collection::Tokens);
    let page_request = request.query.page(kind)?;
    let schemas = request.state.schemas.list(&request.caller, page_request);
    page(kind, schemas.await?)
}

/// Get a schema
///
/// It needs a token without a limit.
#[utoipa::path(
    get, path = "/v1/schemas/{prefix}", tag = "admin: schemas", operation_id = "getSchema",
    params(SchemaPath),
    responses(
        (status = 200, description = "The JSON Schema, as it was stored", body = Object),
        (status = 404, description = ""),
        (status = 422, description = "")
    )
)]
pub(crate) async fn get(Path(prefix): Path<String>, request: ApiRequest) -> ApiResult {
    ok_json(&request.state.schemas.get(&request.caller, &prefix)?.schema)
}

/// Store a schema
///
/// The body is a JSON Schema. Each node that has received it checks the writes of the maps under
/// the prefix, and indexes the fields in `x-indexes`. Stored records do not change.
#[utoipa::path(
    put, path = "/v1/schemas/{prefix}", tag = "admin: schemas", operation_id = "putSchema",
    params(SchemaPath),
    request_body(content = Object, example = json!({
        "properties": {"status": {"enum": ["open", "done"]}}, "x-indexes": ["status"]
    })),
    responses((status = 204, description = "The schema is stored"))
)]
pub(crate) async fn put(Path(prefix): Path<String>, mut request: ApiRequest) -> ApiResult {
    let schema = request.raw_json().await?;
    request
        .state
        .schemas
        .put(&request.caller, &prefix, schema.get())
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Delete a schema
///
/// Its indexes are deleted too. The records stay.
#[utoipa::path(
    delete, path = "/v1/schemas/{prefix}", tag = "admin: schemas", operation_id = "deleteSchema",
    params(SchemaPath),
    responses(
        (status = 204, description = "The schema is deleted"),
        (status = 404, description = "")
    )
)]
pub(crate) async fn delete(Path(prefix): Path<String>, request: ApiRequest) -> ApiResult {
    request
        .state
        .schemas
        .delete(&request.caller, &prefix)
        .await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// List the records that would break a schema
///
/// The body is a JSON Schema, which is not stored. It needs the role `admin`.
/// A page can be empty and still have a `next`.
#[utoipa::path(
    post, path = "/v1/schemas/{prefix}/check", tag = "admin: schemas", operation_id = "checkSchema",
    params(SchemaPath, PageQuery, SessionTokenHeader),
    request_body(content = Object, example = json!({"required": ["status"]})),
    responses((
        status = 200, description = "A page, in the order of the keys", body = Page<InvalidRecord>
    ))
)]
pub(crate) async fn check(
    Path(prefix): Path<String>,
    mut request: ApiRequest<PageQuery>,
) -> ApiResult {
    request.caller.rights().require(Role::Admin)?;
    let kind = ListKind::Entities(Collection::Maps);
    let page_request = request.query.page(kind)?;
    let schema = request.raw_json().await?;
    let reader = request.read().await?;
    page(
        kind,
        SchemaAdmin::check(reader, &prefix, schema.get(), page_request).await?,
    )
}
