//! `/v1/contacts/{id}/merge`: previews a merge of contacts, makes it, and undoes it.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{Contact, Nothing};
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{ApiRequest, ApiResult, Path, ok_json},
};
use grapevine_model::Role;
use serde::Deserialize;
use utoipa::IntoParams;

use super::contact::ContactPath;
use crate::{ContactCommand, Contacts, grammar::contact_id};

/// Merge another contact into this one
///
/// The other contact is removed, on all nodes.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/merge/{other}", tag = "address book",
    operation_id = "mergeContact",
    params(
        ContactPath,
        (
            "other" = String, Path,
            description = "The contact to merge into this one; it is removed", example = "ada-2",
            min_length = 1, max_length = 128, pattern = "^[a-zA-Z0-9_~@-][a-zA-Z0-9_.~@-]*$"
        ),
        ConditionalHeaders, SessionTokenHeader
    ),
    request_body(content = Option<Nothing>),
    responses(
        (status = 200, description = "The merged contact", body = Contact),
        (status = 404, description = "")
    )
)]
pub(crate) async fn post(
    State(contacts): State<Arc<Contacts>>,
    Path((id, other)): Path<(String, String)>,
    mut request: ApiRequest,
) -> ApiResult {
    let ids = [contact_id(&id)?, contact_id(&other)?];
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &ids[0])?;
    let Nothing {} = request.json_or_default().await?;
    let caller = &request.caller;
    let session = request.session;
    let merged = contacts.write_both(caller, session, ids, preconditions, ContactCommand::Merge);
    let (reply, token) = merged.await?;
    request.state.respond(&reply, &token)
}

/// Undo a merge
///
/// The other contact is restored. This contact loses the values that it got from the merge, unless
/// somebody has changed them since. It works on every node, as long as deletions are remembered.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/unmerge/{other}", tag = "address book",
    operation_id = "unmergeContact",
    params(
        ContactPath,
        (
            "other" = String, Path,
            description = "The contact that was merged into this one", example = "ada-2",
            min_length = 1, max_length = 128, pattern = "^[a-zA-Z0-9_~@-][a-zA-Z0-9_.~@-]*$"
        ),
        ConditionalHeaders, SessionTokenHeader
    ),
    responses(
        (status = 200, description = "This contact after the undo", body = Contact),
        (status = 404, description = "")
    )
)]
pub(crate) async fn unmerge(
    State(contacts): State<Arc<Contacts>>,
    Path((id, other)): Path<(String, String)>,
    request: ApiRequest,
) -> ApiResult {
    let ids = [contact_id(&id)?, contact_id(&other)?];
    let preconditions = request.preconditions()?;
    let caller = &request.caller;
    let session = request.session;
    let unmerged =
        contacts.write_both(caller, session, ids, preconditions, ContactCommand::Unmerge);
    let (reply, token) = unmerged.await?;
    request.state.respond(&reply, &token)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct PreviewQuery {
    /// The ids of up to 100 contacts to merge into this one, in order, separated by commas.
    #[param(example = "ada-2", pattern = "^[a-zA-Z0-9_~@-][a-zA-Z0-9_.~@,-]*$")]
    with: String,
}

/// Preview a merge
///
/// The response is the contact as it would be after the merge. Nothing is changed.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/merge", tag = "address book", operation_id = "previewMerge",
    params(ContactPath, PreviewQuery, SessionTokenHeader),
    responses(
        (status = 200, description = "The contact after the merge", body = Contact),
        (status = 404, description = ""),
        (status = 422, description = "The merged contact would be too large")
    )
)]
pub(crate) async fn preview(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest<PreviewQuery>,
) -> ApiResult {
    let others = request.query.with.split(',').map(contact_id);
    let others = others.collect::<Result<_, _>>()?;
    let preview =
        contacts.preview_merge(&request.caller, &request.session, contact_id(&id)?, others);
    ok_json(&preview.await?)
}
