//! `/v1/contacts`: creates, reads, changes and removes contacts.

use std::sync::Arc;

use axum::extract::State;
use grapevine_api::{Contact, ContactBody, Nothing};
use grapevine_contacts_model::ContactDraft;
use grapevine_http::{
    openapi::describe::{ConditionalHeaders, IdempotencyKeyHeader, SessionTokenHeader},
    request::{
        ApiRequest, ApiResult, Path, idempotency, outcome::set_version, read_response, to_json,
        with_location,
    },
};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_service::{Preconditions, ServiceError};
use serde_json::{Value, json};
use utoipa::IntoParams;
use uuid::Uuid;

use crate::{ContactCommand, Contacts, commands, grammar::contact_id};

/// The contact that a path names.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[allow(dead_code, reason = "it describes a part of a path")]
pub(super) struct ContactPath {
    /// The id of the contact: a UUID, or 1 to 128 of the characters a-z, A-Z, 0-9, -, _, ., ~, @.
    #[param(
        example = "ada",
        min_length = 1,
        max_length = 128,
        pattern = "^[a-zA-Z0-9_~@-][a-zA-Z0-9_.~@-]*$"
    )]
    id: String,
}

/// Create a contact
///
/// The server chooses the id.
#[utoipa::path(
    post, path = "/v1/contacts", tag = "data: contacts", operation_id = "createContact",
    params(IdempotencyKeyHeader, SessionTokenHeader),
    request_body(content = ContactBody, example = json!(example_body())),
    responses(
        (
            status = 201, description = "The contact is created", body = Contact,
            headers(
                ("Location" = String, description = "The path of the contact"),
                ("ETag" = String, description = "The strong entity tag of the contact")
            ),
            example = json!(example_contact())
        ),
        (
            status = 409,
            description = "The idempotency key was used for another request, or the contact that \
                it created was deleted"
        )
    )
)]
pub(crate) async fn create(mut request: ApiRequest) -> ApiResult {
    let key = request.idempotency_key()?;
    let id = new_id(key.as_deref())?;
    let has_key = key.is_some();
    request
        .caller
        .rights()
        .check_all_for(Role::Write, Collection::Contacts, "")?;
    let body: ContactBody = request.json().await?;
    let hash = has_key.then(|| to_json(&body).map(|json| blake3::hash(&json).into()));
    let command = ContactCommand::Create {
        request: hash.transpose()?,
        draft: Box::new(ContactDraft::new(None, body)?),
    };
    let location = ["/v1/contacts/", id.key()].concat();
    let response = request.write(id, command, Preconditions::default()).await?;
    with_location(response, &location)
}

/// Get a contact
#[utoipa::path(
    get, path = "/v1/contacts/{id}", tag = "data: contacts", operation_id = "getContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    responses(
        (
            status = 200, description = "The contact", body = Contact,
            headers(("Grapevine-Version" = String)),
            example = json!(example_contact())
        ),
        (status = 404, description = "")
    )
)]
pub(crate) async fn get(
    State(contacts): State<Arc<Contacts>>,
    Path(id): Path<String>,
    request: ApiRequest,
) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    let contact = contacts.contact(&request.caller, &request.session, &id);
    let contact = contact.await?;
    let mut response = read_response(&preconditions, &contact)?;
    set_version(response.headers_mut(), contact.version);
    Ok(response)
}

/// Replace or create a contact
///
/// Phone numbers and other entries keep their ids. The photo, and the data kept from an imported
/// vCard, stay. So do the conflicts of the values that it does not change.
#[utoipa::path(
    put, path = "/v1/contacts/{id}", tag = "data: contacts", operation_id = "putContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content = ContactBody, example = json!(example_body())),
    responses(
        (status = 200, description = "The contact is updated", body = Contact),
        (status = 201, description = "The contact is created", body = Contact)
    )
)]
pub(crate) async fn put(Path(id): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let draft = ContactDraft::new(Some(id.key()), request.json().await?)?;
    let command = ContactCommand::Put(Box::new(draft));
    request.write(id, command, preconditions).await
}

/// Change some fields of a contact
///
/// The body is a merge patch (RFC 7396). If two nodes change different fields, both changes stay.
/// Send `"photo": null` to remove the photo. An array replaces a whole list, such as `phones`.
/// An object adds, changes or removes single entries by their ids.
#[utoipa::path(
    patch, path = "/v1/contacts/{id}", tag = "data: contacts", operation_id = "patchContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    request_body(content(
        (ContactBody = "application/json", example = json!(example_patch())),
        (ContactBody = "application/merge-patch+json", example = json!(example_patch()))
    )),
    responses(
        (status = 200, description = "The contact is updated", body = Contact),
        (status = 404, description = "")
    )
)]
pub(crate) async fn patch(Path(id): Path<String>, mut request: ApiRequest) -> ApiResult {
    let id = contact_id(&id)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let patch = request.any_json().await?;
    request
        .write(id, ContactCommand::Patch(patch), preconditions)
        .await
}

/// Remove a contact
///
/// An edit on another node that this node has not seen brings the contact back; its field `revived`
/// is then true.
#[utoipa::path(
    delete, path = "/v1/contacts/{id}", tag = "data: contacts", operation_id = "deleteContact",
    params(ContactPath, ConditionalHeaders, SessionTokenHeader),
    responses((status = 204, description = "The contact is removed"))
)]
pub(crate) async fn delete(Path(id): Path<String>, request: ApiRequest) -> ApiResult {
    change(request, &id, ContactCommand::Delete).await
}

/// Runs `command` on the contact `id`, and does not read the body of the request.
pub(super) async fn change(request: ApiRequest, id: &str, command: ContactCommand) -> ApiResult {
    let id = contact_id(id)?;
    let preconditions = request.preconditions()?;
    request.write(id, command, preconditions).await
}

/// Runs a command of a request that has no body, or an empty object.
pub(super) async fn change_without_body(
    mut request: ApiRequest,
    id: &str,
    command: ContactCommand,
) -> ApiResult {
    let id = contact_id(id)?;
    let preconditions = request.preconditions()?;
    request.caller.rights().check_for(Role::Write, &id)?;
    let Nothing {} = request.json_or_default().await?;
    request.write(id, command, preconditions).await
}

/// Returns the id of a new contact. It follows from the idempotency key, if there is one.
pub(super) fn new_id(key: Option<&str>) -> Result<EntityId, ServiceError> {
    let derived = key.map(|key| idempotency::derived_id(Collection::Contacts, key));
    commands::contact_id(derived.unwrap_or_else(Uuid::now_v7).to_string())
}

fn example_body() -> Value {
    json!({
        "name": "Ada Lovelace",
        "name_parts": {"family": "Lovelace", "given": "Ada"},
        "phones": [{"label": "mobile", "number": "+44 20 7946 0000"}],
        "emails": [{"label": "work", "address": "ada@example.org"}],
        "urls": [{"label": "blog", "url": "ada.example.org/notes"}],
        "addresses": [{
            "label": "home", "street": "12 St James's Square", "locality": "London",
            "country": "United Kingdom"
        }],
        "organization": "Analytical Engines", "birthday": "1815-12-10",
        "groups": ["friends"]
    })
}

fn example_patch() -> Value {
    json!({
        "note": "met in London", "title": null,
        "phones": {"boat": {"number": "+44 20 7946 0002"}}
    })
}

fn example_contact() -> Value {
    json!({
        "id": "ada", "name": "Ada Lovelace",
        "name_parts": {
            "family": "Lovelace", "given": "Ada", "additional": null, "prefix": null, "suffix": null
        },
        "phones": [{"id": "a1", "label": "mobile", "number": "+44 20 7946 0000"}],
        "emails": [{"id": "e1", "label": "work", "address": "ada@example.org"}],
        "urls": [{"id": "u1", "label": "blog", "url": "ada.example.org/notes"}],
        "addresses": [{
            "id": "h1", "label": "home", "street": "12 St James's Square", "locality": "London",
            "region": null, "postal_code": null, "country": "United Kingdom", "po_box": null,
            "extended": null
        }],
        "organization": "Analytical Engines", "title": "Countess", "birthday": "1815-12-10",
        "department": null, "address": null, "note": null,
        "groups": ["friends"],
        "photo": null, "created_at": "2025-06-01T12:00:00.000Z",
        "updated_at": "2025-06-01T12:00:00.000Z", "version": "BAENcpebezQB", "revived": false,
        "conflicts": 0,
        "vcard": []
    })
}
