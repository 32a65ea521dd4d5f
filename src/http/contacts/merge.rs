//! `POST /v1/contacts/{id}/merge/{other}`: merges two contacts into one.

use grapevine_api::{Contact, Nothing};

use super::contact::contact_id;
use crate::{
    openapi::describe::{ConditionalHeaders, ContactPath, SessionTokenHeader},
    request::{
        api_request::{ApiRequest, ApiResult, PathOf},
        outcome::respond,
    },
};

/// Merge another contact into this one
///
/// The other contact is removed, on all nodes.
#[utoipa::path(
    post, path = "/v1/contacts/{id}/merge/{other}", tag = "contacts", operation_id = "mergeContact",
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
    PathOf((id, other)): PathOf<(String, String)>,
    mut request: ApiRequest,
) -> ApiResult {
    let ids = [contact_id(&id)?, contact_id(&other)?];
    let preconditions = request.preconditions()?;
    let Nothing {} = request.json_or_default().await?;
    let merged = request
        .state
        .merge_contacts(&request.caller, request.session, ids, preconditions);
    let (reply, token) = merged.await?;
    respond(&reply, &token)
}
