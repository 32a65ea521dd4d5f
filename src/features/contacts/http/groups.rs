//! `POST /v1/groups/rename`: renames a group of contacts.

use std::{sync::Arc, time::Duration};

use axum::{extract::State, http::StatusCode, response::IntoResponse as _};
use grapevine_api::GroupRename;
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, with_token},
};
use grapevine_model::{Collection, Role};

use crate::Contacts;

/// The time for writing all members of a group.
pub(super) const MAX_RENAME_TIME: Duration = Duration::from_mins(10);

/// Rename a group of contacts
///
/// All members get the new name, also those that another node adds at the same time.
#[utoipa::path(
    post, path = "/v1/groups/rename", tag = "address book", operation_id = "renameGroup",
    params(SessionTokenHeader),
    request_body(content = GroupRename, example = json!({"from": "friends", "to": "family"})),
    responses(
        (status = 204, description = "The group has the new name"),
        (status = 404, description = "No group has the name `from`"),
        (status = 409, description = "Another group with members has the name `to`")
    )
)]
pub(crate) async fn rename(
    State(contacts): State<Arc<Contacts>>,
    mut request: ApiRequest,
) -> ApiResult {
    request
        .caller
        .rights()
        .check_all_for(Role::Write, Collection::Contacts, "")?;
    let rename = request.json().await?;
    let token = contacts
        .rename_group(&request.caller, request.session, rename)
        .await?;
    Ok(with_token(StatusCode::NO_CONTENT.into_response(), &token))
}
