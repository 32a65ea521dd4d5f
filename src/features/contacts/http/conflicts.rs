//! `/v1/contacts/{id}/conflicts`: lists and settles conflicts.
//!
//! A conflict is a value that lost a merge and that the writer of the winning value had not seen.

use grapevine_api::{Conflict, Contact, Nothing, Page};
use grapevine_contacts_model::Settlement;
use grapevine_http::{
    conflicts::{ConflictPath, list_of_item},
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{ApiRequest, ApiResult, PageQuery, Path},
};

use super::contact::{ContactPath, change_without_body};
use crate::{ContactCommand, grammar::contact_id};

/// List the conflicts of a contact
///
/// A conflict is a value that lost a merge and that the writer of the winning value had not seen.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/conflicts", tag = "advanced: conflicts",
    operation_id = "listConflicts",
    params(ContactPath, PageQuery, SessionTokenHeader),
    responses(
        (status = 200, description = "A page", body = Page<Conflict>),
        (status = 404, description = "")
    )
)]
pub(crate) async fn list(Path(id): Path<String>, request: ApiRequest<PageQuery>) -> ApiResult {
    list_of_item(contact_id(&id)?, request).await
}

/// Show the conflicting value in place of the current one
#[utoipa::path(
    post, path = "/v1/contacts/{id}/conflicts/{conflict}/choose", tag = "data: conflicts",
    operation_id = "chooseConflict",
    params(ContactPath, ConflictPath, ConditionalHeaders, SessionTokenHeader),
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
    post, path = "/v1/contacts/{id}/conflicts/{conflict}/dismiss", tag = "data: conflicts",
    operation_id = "dismissConflict",
    params(ContactPath, ConflictPath, ConditionalHeaders, SessionTokenHeader),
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
