//! `/v1/conflicts` and `/v1/contacts/{id}/conflicts`: lists and settles conflicts.
//!
//! A conflict is a value that lost a merge and that the writer of the winning value had not seen.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{Conflict, Contact, Nothing, Page};
use grapevine_contacts_model::Settlement;
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{ApiRequest, ApiResult, ListKind, PageQuery, Path, page},
};
use grapevine_model::EntityId;
use utoipa::IntoParams;

use super::contact::{ContactPath, change_without_body, contact_id};
use crate::{ContactCommand, Contacts};

/// The conflicts of one contact.
const CONTACT_CONFLICTS: ListKind = ListKind::Feature(0xf1);
/// The conflicts of all contacts.
const CONFLICTS: ListKind = ListKind::Feature(0xf2);

/// List the conflicts of all contacts
///
/// The order is that of the contact ids.
#[utoipa::path(
    get, path = "/v1/conflicts", tag = "conflicts", operation_id = "listAllConflicts",
    params(PageQuery, SessionTokenHeader),
    responses((status = 200, description = "A page", body = Page<Conflict>))
)]
pub(crate) async fn list_all(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    respond(&contacts, request, CONFLICTS, None).await
}

/// List the conflicts of a contact
///
/// A conflict is a value that lost a merge and that the writer of the winning value had not seen.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/conflicts", tag = "conflicts", operation_id = "listConflicts",
    params(ContactPath, PageQuery, SessionTokenHeader),
    responses(
        (status = 200, description = "A page", body = Page<Conflict>),
        (status = 404, description = "")
    )
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest<PageQuery>,
) -> ApiResult {
    let id = contact_id(&id)?;
    respond(&contacts, request, CONTACT_CONFLICTS, Some(id)).await
}

async fn respond(
    contacts: &Contacts,
    request: ApiRequest<PageQuery>,
    kind: ListKind,
    contact: Option<EntityId>,
) -> ApiResult {
    let page_request = request.query.page(kind)?;
    let caller = &request.caller;
    let session = &request.session;
    let conflicts = contacts.conflicts(caller, session, contact, page_request);
    page(kind, conflicts.await?)
}

/// Show the conflicting value in place of the current one
#[utoipa::path(
    post, path = "/v1/contacts/{id}/conflicts/{conflict}/choose", tag = "conflicts",
    operation_id = "chooseConflict",
    params(ContactPath, ConflictPathParameter, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The changed contact", body = Contact),
        (
            status = 404,
            description = "The contact has no such conflict, or the conflict is already settled"
        )
    )
)]
pub(crate) async fn choose(
    Path((id, conflict)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    let command = ContactCommand::Settle(conflict, Settlement::Choose);
    change_without_body(request, &id, command).await
}

/// Dismiss a conflict
///
/// The current value stays.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/conflicts/{conflict}/dismiss", tag = "conflicts",
    operation_id = "dismissConflict",
    params(ContactPath, ConflictPathParameter, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The changed contact", body = Contact),
        (
            status = 404,
            description = "The contact has no such conflict, or the conflict is already settled"
        )
    )
)]
pub(crate) async fn dismiss(
    Path((id, conflict)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    let command = ContactCommand::Settle(conflict, Settlement::Dismiss);
    change_without_body(request, &id, command).await
}

/// The conflict that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it only describes a part of a path")]
struct ConflictPathParameter {
    /// The `id` of the conflict, from the list of conflicts.
    #[param(
        example = "0a1b2c3d4e5f",
        min_length = 1,
        max_length = 64,
        pattern = "^[0-9a-f]+$"
    )]
    conflict: String,
}
