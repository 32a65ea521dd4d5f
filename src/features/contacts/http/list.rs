//! `GET /v1/contacts`: lists contacts by name, by group or by a search, with all or selected
//! fields.

use std::{collections::BTreeSet, sync::Arc};

use axum::extract::State;
use grapevine_api::Page;
use grapevine_contacts_model::{Contact, SortBy, SortLocale, card_data};
use grapevine_crdt::raw::Entity;
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    problem::Problem,
    request::{ApiRequest, ApiResult, Cursor, Limit, ListKind, flag, page, to_json},
};
use grapevine_service::ServiceError;
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use crate::{Contacts, ContactsRequest};

/// The contacts, in the order of their names or of a search.
const CONTACTS: ListKind = ListKind::Feature(0xf4);

/// The fields of a contact in responses.
const FIELDS: [&str; 22] = [
    "id",
    "version",
    "name",
    "name_parts",
    "nickname",
    "phones",
    "emails",
    "urls",
    "addresses",
    "organization",
    "department",
    "title",
    "birthday",
    "address",
    "note",
    "groups",
    "photo",
    "created_at",
    "updated_at",
    "revived",
    "conflicts",
    "vcard",
];

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ContactsQuery {
    /// Search text: each word must begin a word of the name, organization, department, job title,
    /// town, region, country, a group or an e-mail address, or the digits of a phone number. The
    /// best matches come first.
    #[param(example = "lov", max_length = 1024)]
    q: Option<String>,
    /// List only the contacts in this group.
    #[param(example = "friends")]
    group: Option<String>,
    /// Sort by `name`, `family` (family name) or `given` (given name). The last two need
    /// `name_parts`; a contact without them is sorted by its name. Not allowed with `q`.
    #[param(pattern = "^(name|family|given)$")]
    sort: Option<String>,
    /// The language whose order is used to sort names, such as `sv` or `vi-VN`; the default is the
    /// setting `locale`.
    #[param(example = "sv", pattern = "^(sv|vi|de|cs)(-[A-Z]{2})?$")]
    locale: Option<String>,
    /// The fields to return, separated by commas; `id` is always returned.
    #[param(example = "name,phones", pattern = "^[a-z_]+(,[a-z_]+)*$")]
    fields: Option<String>,
    /// With `true`, a contact with entries in `vcard` also has its card data, as `card`.
    #[param(value_type = Option<bool>, example = false)]
    card: Option<String>,
    /// The maximum number of items in a page; the default is 100.
    #[serde(default)]
    #[param(value_type = u16, example = 10, minimum = 1, maximum = 1000)]
    limit: Limit,
    /// The `next` of the previous page. Send it back unchanged.
    #[serde(default)]
    #[param(value_type = String, max_length = 4096)]
    cursor: Cursor,
}

/// List or search contacts
///
/// Without a search, the list is sorted by name, in the order of the reader's language. A search
/// finds the beginnings of words and numbers, and ignores case and accents.
#[utoipa::path(
    get, path = "/v1/contacts", tag = "data: contacts", operation_id = "listContacts",
    params(ContactsQuery, SessionTokenHeader),
    responses((
        status = 200, description = "A page of contacts, with the requested fields",
        body = Page<Value>
    ))
)]
pub(crate) async fn list(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<ContactsQuery>,
) -> ApiResult {
    let query = &request.query;
    let fields = query.fields.as_deref().map(read_fields).transpose()?;
    let with_card = flag("card", query.card.as_deref())?;
    let sort = query.sort.as_deref().map(|name| {
        let detail = "sort must be name, family or given";
        SortBy::from_name(name).ok_or_else(|| Problem::malformed("sort", detail))
    });
    let locale = query.locale.as_deref().map(|name| {
        let detail = "locale must be a language, such as sv or vi-VN";
        SortLocale::from_name(name).ok_or_else(|| Problem::malformed("locale", detail))
    });
    let list_request = ContactsRequest {
        search: query.q.clone().unwrap_or_default(),
        group: query.group.clone(),
        sort: sort.transpose()?,
        locale: locale.transpose()?,
        after: query.cursor.decode(CONTACTS)?,
        limit: query.limit.0,
    };
    let caller = &request.caller;
    let session = &request.session;
    let contacts = contacts.contacts(caller, session, list_request, move |contact, entity| {
        show(contact, fields.as_ref(), with_card.then_some(entity))
    });
    page(CONTACTS, contacts.await?)
}

fn read_fields(text: &str) -> Result<BTreeSet<&'static str>, Problem> {
    text.split(',')
        .map(|name| {
            let field = FIELDS.into_iter().find(|field| *field == name);
            field.ok_or_else(|| {
                let known = FIELDS.join(", ");
                let detail = format!("fields must be a list, separated by commas, of: {known}");
                Problem::malformed("fields", detail)
            })
        })
        .collect()
}

/// Returns the JSON of a contact, with all fields or only those in `fields`. The id is always
/// there. With its `entity`, it also has its card data.
fn show(
    contact: &Contact,
    fields: Option<&BTreeSet<&'static str>>,
    entity: Option<&Entity>,
) -> Result<Vec<u8>, ServiceError> {
    let card = entity.filter(|_| !contact.vcard.is_empty());
    if fields.is_none() && card.is_none() {
        return to_json(contact);
    }
    let mut json = serde_json::to_value(contact).map_err(ServiceError::internal)?;
    if let (Value::Object(json), Some(fields)) = (&mut json, fields) {
        json.retain(|name, _| name == "id" || fields.contains(name.as_str()));
    }
    if let Some(entity) = card {
        json["card"] = json!(card_data::read(entity));
    }
    to_json(&json)
}

#[cfg(test)]
mod tests {
    use grapevine_contacts_model::read_contact;

    use super::*;

    #[test]
    fn every_field_of_a_contact_can_be_requested() {
        use grapevine_crdt::raw::{Dot, LwwMapView, ReplicaId, Seq, Timestamp};

        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let mut entity = Entity::default();
        for cell in LwwMapView::new(&entity).set("name", b"Ada", dot, Timestamp::ZERO) {
            entity.merge_cell(cell);
        }
        let contact = read_contact("ada", &entity).expect("it is visible");
        let json = serde_json::to_value(&contact).expect("it is JSON");
        let visible: BTreeSet<&str> = json
            .as_object()
            .expect("an object")
            .keys()
            .map(String::as_str)
            .collect();
        assert_eq!(visible, BTreeSet::from(FIELDS));
    }
}
