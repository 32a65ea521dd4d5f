//! `GET /v1/contacts/summary`: counts the contacts, and lists the groups.

use axum::extract::State;
use axum::http::StatusCode;
use grapevine_api::ContactsSummary;

use super::state::ContactsState;
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{
        api_request::{ApiRequest, ApiResult},
        body::json,
    },
};

/// Count the contacts, and list the groups
#[utoipa::path(
    get, path = "/v1/contacts/summary", tag = "contacts", operation_id = "getContactsSummary",
    params(SessionTokenHeader),
    responses((status = 200, description = "The counts", body = ContactsSummary))
)]
pub(crate) async fn get(State(contacts): ContactsState, request: ApiRequest) -> ApiResult {
    let (caller, session) = (&request.caller, &request.session);
    json(
        StatusCode::OK,
        &contacts.contacts_summary(caller, session).await?,
    )
}
