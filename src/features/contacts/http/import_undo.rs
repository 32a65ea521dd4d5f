//! `/v1/imports`: lists imports, and undoes one.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{ImportInfo, ImportUndoReport, Nothing, Page};
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, ok_json, page, with_token},
};
use grapevine_model::{Collection, Role};

use crate::Contacts;

/// Imports, the newest first.
const IMPORTS: ListKind = ListKind::Feature(0xe3);

/// List the imports that can be undone
///
/// An import is listed while a contact that it created exists. The newest comes first.
#[utoipa::path(
    get, path = "/v1/imports", tag = "address book", operation_id = "listImports",
    params(PageQuery, SessionTokenHeader),
    responses((status = 200, description = "A page of imports", body = Page<ImportInfo>))
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    let paging = request.query.page(IMPORTS)?;
    let imports = contacts.list_imports(&request.caller, &request.session, paging);
    page(IMPORTS, imports.await?)
}

/// Undo an import
///
/// Moves the contacts that the import created to the trash. Those that somebody has changed since
/// stay, and are listed in `kept`. It works on any node, and is safe to repeat. To revert a contact
/// that the import updated, use `POST /v1/contacts/{id}/undo`.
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
        (status = 404, description = "No contact comes from this import")
    )
)]
pub(crate) async fn undo(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    mut request: ApiRequest,
) -> ApiResult {
    request
        .caller
        .rights()
        .check_all_for(Role::Write, Collection::Contacts, "")?;
    let Nothing {} = request.json_or_default().await?;
    let (report, token) = contacts
        .undo_import(&request.caller, request.session, &id)
        .await?;
    Ok(with_token(ok_json(&report)?, &token))
}
