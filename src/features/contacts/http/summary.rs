//! `GET /v1/contacts/summary`: counts the contacts, and lists the groups.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::ContactsSummary;
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    request::{ApiRequest, ApiResult, ok_json},
};

use crate::Contacts;

/// Count the contacts, and list the groups
#[utoipa::path(
    get, path = "/v1/contacts/summary", tag = "address book", operation_id = "getContactsSummary",
    params(SessionTokenHeader),
    responses((status = 200, description = "The counts", body = ContactsSummary))
)]
pub(crate) async fn get(State(contacts): State<Arc<Contacts>>, request: ApiRequest) -> ApiResult {
    let summary = contacts.contacts_summary(&request.caller, &request.session);
    ok_json(&summary.await?)
}
