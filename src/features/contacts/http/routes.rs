//! Lists the routes of the address book for the server.

use std::sync::Arc;

use axum::http::Method;
use serde_json::{Map, Value, json};

use super::{
    card_data, conflicts, contact, duplicates, export, history,
    import::{self, MAX_CONTACTS_IMPORT_TIME},
    list, merge, photo, summary, trash, writes,
};
use crate::Contacts;
use grapevine_http::{
    FeatureRoutes, PathRules, WriteHooks,
    openapi::{DescriptionOptions, OperationTag, describe_hinted},
    operations,
};
use grapevine_model::FeatureName;

const TAGS: &[OperationTag] = &[
    OperationTag {
        name: "contacts",
        description: "The address book",
        before: "counters",
    },
    OperationTag {
        name: "conflicts",
        description: "Conflicting values of contacts, and how to resolve them",
        before: "counters",
    },
];

/// Returns the routes of `/v1/contacts`, `/v1/conflicts` and `/v1/trash`.
pub fn routes(contacts: Arc<Contacts>) -> FeatureRoutes {
    let operations = operations![
        list::{list},
        contact::{create, get, put, patch, delete},
        import::{import},
        export::{get},
        duplicates::{list},
        summary::{get},
        photo::{get, put, delete},
        card_data::{get, put},
        history::{history, undo, restore},
        trash::{list, restore},
        merge::{post, delete, preview},
        conflicts::{list_all, list, choose, dismiss},
    ];
    let options = DescriptionOptions {
        tags: TAGS,
        amend,
        has_write_concern: true,
    };
    let hooks = WriteHooks {
        parse: writes::parse,
        render: writes::render,
    };
    FeatureRoutes::described(contacts, operations, options)
        .with_path_rules(path_rules)
        .with_write_hooks(hooks)
}

fn path_rules(method: &Method, path: &str) -> Option<PathRules> {
    let mut rules = PathRules::new(method);
    rules.owner_feature = Some(FeatureName::Contacts);
    if path == "/v1/contacts/import" {
        rules.extra_time = MAX_CONTACTS_IMPORT_TIME;
        rules.is_spooled = true;
    }
    let roots = ["/v1/contacts", "/v1/conflicts", "/v1/trash"];
    roots
        .iter()
        .any(|root| path.starts_with(root))
        .then_some(rules)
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
    let contents = operation["requestBody"]["content"].as_object_mut();
    for content in contents.into_iter().flat_map(Map::values_mut) {
        content["schema"] = reference("ContactPatch");
    }
    schemas["ContactPatch"] = schema;
}
