//! Lists the routes of the address book for the server.

use std::sync::Arc;

use serde_json::{Map, Value, json};
use utoipa_axum::routes;

use super::{
    card_data, conflicts, contact, duplicates, export,
    groups::{self, MAX_RENAME_TIME},
    history,
    import::{self, MAX_CONTACTS_IMPORT_TIME},
    import_undo, list, merge, photo, summary, trash, writes,
};
use crate::Contacts;
use grapevine_http::{
    FeatureRoutes, Policy, Routes, WriteHooks,
    openapi::{DescriptionOptions, OperationTag, describe_hinted},
};
use grapevine_model::FeatureName;

const TAGS: &[OperationTag] = &[
    OperationTag {
        name: "data: contacts",
        description: "People, whose fields merge one by one",
        before: "data: sync",
    },
    OperationTag {
        name: "address book",
        description: "Photos, import and export, duplicates, history and the trash",
        before: "admin: schemas",
    },
];

/// Returns the routes of the address book.
pub fn routes(contacts: Arc<Contacts>) -> FeatureRoutes {
    let owner_feature = Some(FeatureName::Contacts);
    let read = Policy {
        owner_feature,
        ..Policy::READ
    };
    let write = Policy {
        owner_feature,
        ..Policy::WRITE
    };
    let long_write = write.with_extra_time(MAX_CONTACTS_IMPORT_TIME);
    // The new name of a group, or its return from the trash, changes all its members.
    let group_write = write.with_extra_time(MAX_RENAME_TIME);
    Routes::default()
        .route(read, routes!(list::list))
        .route(write, routes!(contact::create))
        .route(read, routes!(contact::get))
        .route(write, routes!(contact::put))
        .route(write, routes!(contact::patch))
        .route(write, routes!(contact::delete))
        .route(long_write.spooled(), routes!(import::import))
        .route(read, routes!(import_undo::list))
        .route(long_write, routes!(import_undo::undo))
        .route(read, routes!(export::get))
        .route(read, routes!(duplicates::list))
        .route(read, routes!(summary::get))
        .route(group_write, routes!(groups::rename))
        .route(read, routes!(photo::get))
        .route(write, routes!(photo::put))
        .route(write, routes!(photo::delete))
        .route(read, routes!(card_data::get))
        .route(write, routes!(card_data::put))
        .route(read, routes!(history::history))
        .route(write, routes!(history::undo))
        .route(write, routes!(history::restore))
        .route(read, routes!(trash::list))
        .route(group_write, routes!(trash::restore))
        .route(write, routes!(merge::post))
        .route(write, routes!(merge::unmerge))
        .route(read, routes!(merge::preview))
        .route(read, routes!(conflicts::list))
        .route(write, routes!(conflicts::choose))
        .route(write, routes!(conflicts::dismiss))
        .with_description(DescriptionOptions { tags: TAGS, amend })
        .with_write_hooks(WriteHooks {
            parse: writes::parse,
            render: writes::render,
        })
        .with_state(contacts)
}

fn amend(operation: &mut Value, schemas: &mut Value) {
    let id = &operation["operationId"];
    let is_patch = id == "patchContact";
    if id == "listContacts" {
        describe_contact_page(operation, schemas);
    } else if is_patch || id == "createContact" || id == "putContact" {
        describe_hinted(operation);
    }
    if is_patch {
        describe_contact_patch(operation, schemas);
    }
}

/// Describes a page of contacts. The parameter `fields` can leave out each field except `id`.
fn describe_contact_page(operation: &mut Value, schemas: &mut Value) {
    schemas["ListedContact"] = schemas["Contact"].clone();
    schemas["ListedContact"]["required"] = json!(["id"]);
    schemas["ContactsPage"] = schemas["Page_Value"].clone();
    schemas["ContactsPage"]["properties"]["items"]["items"] = reference("ListedContact");
    operation["responses"]["200"]["content"]["application/json"]["schema"] =
        reference("ContactsPage");
}

fn reference(schema: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{schema}")})
}

/// Describes the patch of a contact: each list of entries may also be an object of patches by id.
fn describe_contact_patch(operation: &mut Value, schemas: &mut Value) {
    let mut schema = schemas["ContactBody"].clone();
    for (list, entry) in [
        ("phones", "PhoneBody"),
        ("emails", "EmailBody"),
        ("urls", "UrlBody"),
        ("addresses", "AddressBody"),
    ] {
        let by_id = json!({
            "type": "object",
            "description": "Patches by entry id. A new id adds an entry, and null removes one.",
            "additionalProperties": {
                "type": ["object", "null"],
                "properties": schemas[entry]["properties"],
            },
        });
        let property = &mut schema["properties"][list];
        *property = json!({"oneOf": [property.take(), by_id]});
    }
    let by_name = json!({
        "type": "object",
        "description": "True enters the group with this name. False and null leave it.",
        "additionalProperties": {"type": ["boolean", "null"]},
    });
    let groups = &mut schema["properties"]["groups"];
    *groups = json!({"oneOf": [groups.take(), by_name]});
    let contents = operation["requestBody"]["content"].as_object_mut();
    for content in contents.into_iter().flat_map(Map::values_mut) {
        content["schema"] = reference("ContactPatch");
    }
    schemas["ContactPatch"] = schema;
}
