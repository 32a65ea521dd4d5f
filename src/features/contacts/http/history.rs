//! `/v1/contacts/{id}/history`, `/undo` and `/restore`: shows earlier versions of a contact and
//! brings them back.
//!
//! The history is local: it has the changes in the order in which this node received them. Undo and
//! restore are ordinary edits: they are durable, they are replicated, and they merge with
//! concurrent edits.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{Contact, ContactChange, Nothing, Page};
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{ApiRequest, ApiResult, Cursor, ListKind, Path, page},
};
use serde::Deserialize;
use utoipa::IntoParams;

use super::contact::{ContactPath, change_without_body};
use crate::{ContactCommand, Contacts, grammar::contact_id};

/// The history of a contact, the newest change first.
const HISTORY: ListKind = ListKind::Feature(0xf7);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct HistoryQuery {
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

/// Show the history of a contact
///
/// The list has the changes that this node received, the newest first, each with the old and new
/// values of the fields. The settings `contact_history_versions` and `contact_history_age_s` limit
/// it. The creation of the contact is not listed.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/history", tag = "address book",
    operation_id = "getContactHistory",
    params(ContactPath, HistoryQuery, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The changes; a page ends at 8 MiB",
            body = Page<ContactChange>
        ),
        (status = 404, description = "There is no such contact, and this node has no history of it")
    )
)]
pub(crate) async fn history(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest<HistoryQuery>,
) -> ApiResult {
    let id = contact_id(&id)?;
    let page_request = request.query.cursor.page(HISTORY, usize::MAX)?;
    let changes = contacts.contact_history(&request.caller, &request.session, id, page_request);
    page(HISTORY, changes.await?)
}

/// Undo the last change of a contact
///
/// This undoes the last change that this node received. The undo is an edit: it merges with changes
/// of other nodes that this node has not seen. A second undo restores the change. The undo of a
/// merge also restores the other contact.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/undo", tag = "address book", operation_id = "undoContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The contact after the undo", body = Contact),
        (status = 204, description = "The contact is removed again, or the id is that of a group"),
        (status = 404, description = "This node has no change to undo")
    )
)]
pub(crate) async fn undo(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    change_without_body(request, &id, ContactCommand::Undo).await
}

/// Restore a removed contact
///
/// The contact comes back as it was when it was removed. This works on any node that still holds it
/// or has its history.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/restore", tag = "address book", operation_id = "restoreContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = Option<Nothing>),
    responses(
        (
            status = 200, description = "The contact; one that was not removed stays unchanged",
            body = Contact
        ),
        (status = 404, description = "This node neither holds the contact nor has a history of it")
    )
)]
pub(crate) async fn restore(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    change_without_body(request, &id, ContactCommand::Restore).await
}
