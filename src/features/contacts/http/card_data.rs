//! `/v1/contacts/{id}/card`: the data of a contact's card that no field holds.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{CardData, Contact};
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, SessionTokenHeader},
    request::{ApiRequest, ApiResult, Path, ok_json},
};
use grapevine_model::Role;

use super::contact::ContactPath;
use crate::{ContactCommand, Contacts, grammar::contact_id};

/// Get the card data of a contact
///
/// It has the photos and the other vCard properties that no field holds. `grapevine dump` reads it.
#[utoipa::path(
    get, path = "/v1/contacts/{id}/card", tag = "address book", operation_id = "getCardData",
    params(ContactPath, SessionTokenHeader),
    responses(
        (status = 200, description = "The card data", body = CardData),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest,
) -> ApiResult {
    let id = contact_id(&id)?;
    let data = contacts.card_data(&request.caller, &request.session, &id);
    ok_json(&data.await?)
}

/// Replace the card data of a contact
///
/// The fields of the contact stay, and so do a `name` and a `uid` that the card already has. The
/// conditions refer to the contact. `grapevine load` writes it.
#[utoipa::path(
    put, path = "/v1/contacts/{id}/card", tag = "address book", operation_id = "putCardData",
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
pub(crate) async fn put(Path(id): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let command = ContactCommand::PutCardData(request.json().await?);
    request.write(id, command, preconditions).await
}
