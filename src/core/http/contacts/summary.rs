//! `GET /v1/contacts/summary`: counts the contacts, and lists the groups.

use axum::http::StatusCode;
use grapevine_api::ContactsSummary;

use crate::{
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
pub(crate) async fn get(request: ApiRequest) -> ApiResult {
    let (caller, session) = (&request.caller, &request.session);
    json(
        StatusCode::OK,
        &request.state.contacts_summary(caller, session).await?,
    )
}
