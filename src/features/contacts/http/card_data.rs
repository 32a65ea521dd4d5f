//! `/v1/contacts/{id}/card`: the data of a contact's card that no field holds.

use axum::extract::State;
use axum::http::StatusCode;
use grapevine_api::{CardData, Contact};

use super::contact::{ContactPath, contact_id};
use super::state::ContactsState;
use crate::ContactCommand;
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{
        api_request::{ApiRequest, ApiResult, PathOf},
        body::json,
    },
};

/// Get the card data of a contact
///
/// It has the photos and the other vCard properties that no field holds. `grapevine dump` reads it.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/card", tag = "contacts", operation_id = "getCardData",
    params(ContactPath, SessionTokenHeader),
    responses(
        (status = 200, description = "The card data", body = CardData),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(
    State(contacts): ContactsState,
    PathOf(id): PathOf<String>,
    request: ApiRequest,
) -> ApiResult {
    let id = contact_id(&id)?;
    json(
        StatusCode::OK,
        &contacts
            .card_data(&request.caller, &request.session, &id)
            .await?,
    )
}

/// Replace the card data of a contact
///
/// The fields of the contact stay, and so do a `name` and a `uid` that the card already has. The
/// conditions refer to the contact. `grapevine load` writes it.
#[utoipa::path(
    put, path = "/v1/contacts/{id}/card", tag = "contacts", operation_id = "putCardData",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(
        content = CardData,
        example = json!({"properties": [
            {"id": "skill", "order": 3, "name": "X-SKILL", "version": "3.0", "line": "X-SKILL:knots"}
        ]})
    ),
    responses(
        (status = 200, description = "The contact", body = Contact),
        (status = 404, description = "")
    )
)]
pub(crate) async fn put(PathOf(id): PathOf<String>, mut request: ApiRequest) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    let command = ContactCommand::PutCardData(request.json().await?);
    request.write(id, command, preconditions).await
}
