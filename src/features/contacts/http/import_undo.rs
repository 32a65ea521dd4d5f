//! `/v1/imports`: lists the imports of this node, and undoes one.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{ImportInfo, ImportUndoReport, Nothing, Page};
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, ok_json, page, with_token},
};

use crate::Contacts;

/// Imports, the newest first.
const IMPORTS: ListKind = ListKind::Feature(0xe3);

/// List the imports that can be undone
///
/// A node lists only its own imports, at most the last 100. The newest comes first.
#[utoipa::path(
    get, path = "/v1/imports", tag = "address book", operation_id = "listImports",
    params(PageQuery, SessionTokenHeader),
    responses((status = 200, description = "A page of imports", body = Page<ImportInfo>))
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    let imports = contacts.list_imports(&request.caller, request.query.page(IMPORTS)?);
    page(IMPORTS, imports.await?)
}

/// Undo an import
///
/// New contacts go to the trash, and changed ones get their old values. Later edits stay, and are
/// listed in `kept`. Check `failed` too. Send the request to the node that imported the file. It is
/// safe to repeat.
#[utoipa::path(
    post, path = "/v1/imports/{id}/undo", tag = "address book",
    operation_id = "undoImport",
    params(
        (
            "id" = String, Path, description = "The id of the import",
            example = "01972b5c-7a00-7000-8000-000000000000", max_length = 36
        ),
        SessionTokenHeader
    ),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The result of the undo", body = ImportUndoReport),
        (status = 404, description = "This node has no such import"),
        (status = 409, description = "The import or its undo is still running")
    )
)]
pub(crate) async fn undo(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    mut request: ApiRequest,
) -> ApiResult {
    let Nothing {} = request.json_or_default().await?;
    let (report, token) = contacts
        .undo_import(&request.caller, request.session, &id)
        .await?;
    Ok(with_token(ok_json(&report)?, &token))
}
