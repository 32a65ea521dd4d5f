//! `/v1/cluster/hints`: the writes that this node stores until a replica can be reached.

use axum::http::StatusCode;
use grapevine_api::{Hint, Page};
use uuid::Uuid;

use crate::{
    problem::Problem,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, empty, page},
};

/// List the hints of this node
///
/// A hint is a write with the write concern `any` that has not reached a replica yet. The oldest
/// comes first.
#[utoipa::path(
    get, path = "/v1/cluster/hints", tag = "admin: cluster", operation_id = "listHints",
    params(PageQuery),
    responses((status = 200, description = "A page of hints", body = Page<Hint>))
)]
pub(crate) async fn list(request: ApiRequest<PageQuery>) -> ApiResult {
    let page_request = request.query.page(ListKind::Hints)?;
    let hints = request.state.handoff.list(&request.caller, page_request);
    page(ListKind::Hints, hints.await?)
}

/// Drop a hint
///
/// Its write is lost, unless a replica has already received it.
#[utoipa::path(
    delete, path = "/v1/cluster/hints/{id}", tag = "admin: cluster", operation_id = "dropHint",
    params((
        "id" = String, Path, description = "The id of the hint",
        example = "01974c2e-8a00-7000-8000-00000000000a",
        pattern = "^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$"
    )),
    responses(
        (status = 204, description = "The hint is dropped"),
        (status = 404, description = "This node has no such hint")
    )
)]
pub(crate) async fn delete(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    let id = Uuid::parse_str(&id).map_err(|_| {
        let detail = format!("{id:?} is not the id of a hint; `GET /v1/cluster/hints` lists them");
        Problem::malformed("id", detail)
    })?;
    request.state.handoff.drop_hint(&request.caller, id).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}
