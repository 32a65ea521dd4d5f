//! `/openapi.json`: the `OpenAPI` 3.1 description of this API, generated from the routes.
//!
//! Each handler describes only what is specific to it. This module adds the rest: the problems of
//! the operation, the headers of its responses, and status 304 where a read can be conditional.

pub(super) mod describe;
pub(super) mod docs;
mod write_concern;

use std::sync::LazyLock;

use axum::{
    body::{Body, Bytes},
    http::{HeaderValue, header},
    response::Response,
};
use serde_json::{Map, Value, json};
use utoipa::{OpenApi, PartialSchema as _};

use super::{problem::ProblemKind, router, server::authorization::OPEN};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// Operations that change no data, but use POST.
const READS_BY_POST: [&str; 2] = ["exportBundleSince", "createTicket"];
const PROBLEM: &str = "#/components/schemas/Problem";

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Grapevine",
        description = "A gossip-based, eventually consistent store that stays writable when the \
            network does not. Every node answers every request. A write is answered once it is durable on the node that took it.",
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0"),
        contact()
    ),
    servers((url = "/", description = "This node; every other node takes the same requests")),
    tags(
        (name = "contacts", description = "The address book"),
        (
            name = "conflicts",
            description = "Conflicting values of contacts, and how to resolve them"
        ),
        (name = "counters", description = "Counters that every node can change at any time"),
        (name = "key-values", description = "Values of any content type under keys"),
        (name = "maps", description = "JSON objects whose fields merge one by one"),
        (name = "sets", description = "Sets of members that every node can add and remove"),
        (name = "topics", description = "Messages, in the same order on every node"),
        (name = "live", description = "Live streams of messages and changes"),
        (name = "many", description = "Batches: many writes in one request"),
        (
            name = "offline",
            description = "Changes since the last read, and merging of offline edits"
        ),
        (
            name = "bundles",
            description = "Files that carry data between nodes without a network, and backups"
        ),
        (
            name = "leases",
            description = "Leases: one holder at a time in the whole cluster, with fencing tokens"
        ),
        (
            name = "cluster",
            description = "Members of the cluster, and whether they hold the same data"
        ),
        (name = "access", description = "Access tokens"),
        (name = "health", description = "Health checks and metrics"),
        (name = "description", description = "The description of this API")
    )
)]
pub(super) struct Description;

/// The response, made once because it is built from all routes.
static BODY: LazyLock<Bytes> = LazyLock::new(|| Bytes::from(description().to_string()));

/// Get this API description
///
/// In `OpenAPI` 3.1.
#[utoipa::path(
    get, path = "/openapi.json", tag = "description", operation_id = "getDescription",
    responses((status = 200, description = "The API description", body = Object))
)]
#[allow(clippy::unused_async, reason = "handlers are async")]
pub(super) async fn get() -> Response {
    let mut response = Response::new(Body::from(BODY.clone()));
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

/// Returns the whole description as JSON.
pub(super) fn description() -> Value {
    let described = router::routes().into_openapi();
    let mut description = serde_json::to_value(described)
        .expect("a description has only text keys, so it can be written as JSON");
    let schemas = &mut description["components"]["schemas"];
    schemas["Problem"] = json!(describe::Problem::schema());
    schemas["Problem"]["properties"]["type"]["enum"] =
        ProblemKind::ALL.iter().map(|kind| kind.urn()).collect();
    schemas["Hinted"] = json!(grapevine_api::Hinted::schema());
    name_items(schemas);
    let schemas = schemas.clone();
    description["components"]["securitySchemes"]["bearer"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "An access token, created with `/v1/tokens`. Requests need one as soon as the cluster has one.",
    });
    if let Some(paths) = description["paths"].as_object_mut() {
        *paths = std::mem::take(paths)
            .into_iter()
            // axum writes a parameter for the rest of a path as `{*name}`, OpenAPI as `{name}`.
            .map(|(path, item)| (path.replace("{*", "{"), item))
            .collect();
        for (path, method, operation) in operations(paths) {
            forget_null(operation);
            if operation["operationId"] == "patchContact" {
                describe_contact_patch(operation, &schemas);
            }
            complete(path, method, operation);
        }
    }
    description
}

/// Replaces the schemas of the items in pages by references, because utoipa writes these schemas
/// out in each page.
fn name_items(schemas: &mut Value) {
    let names = schemas.as_object().into_iter().flat_map(Map::keys);
    let items = names.filter_map(|name| name.strip_prefix("Page_").map(str::to_owned));
    for item in items.collect::<Vec<_>>() {
        if schemas.get(&item).is_some() {
            let reference = json!({"$ref": format!("#/components/schemas/{item}")});
            schemas[format!("Page_{item}")]["properties"]["items"]["items"] = reference;
        }
    }
}

/// Iterates over all operations, with their path and method.
fn operations(paths: &mut Map<String, Value>) -> impl Iterator<Item = (&str, &str, &mut Value)> {
    let items = paths
        .iter_mut()
        .filter_map(|(path, item)| item.as_object_mut().map(|item| (path.as_str(), item)));
    items.flat_map(|(path, item)| {
        item.iter_mut()
            .map(move |(method, operation)| (path, method.as_str(), operation))
    })
}

/// Removes `null` from the types of optional parameters and bodies. A parameter is always text, and
/// a missing body is not the same as the body `null`.
fn forget_null(operation: &mut Value) {
    let parameters = operation.get_mut("parameters");
    let parameters = parameters.and_then(Value::as_array_mut);
    for schema in parameters
        .into_iter()
        .flatten()
        .filter_map(|parameter| parameter.get_mut("schema"))
    {
        if let Some(kind) = schema["type"].as_array().and_then(|kinds| kinds.first()) {
            schema["type"] = kind.clone();
        }
    }
    let contents = operation.pointer_mut("/requestBody/content");
    let contents = contents.and_then(Value::as_object_mut);
    for content in contents.into_iter().flat_map(Map::values_mut) {
        let alternatives = content.pointer("/schema/oneOf").and_then(Value::as_array);
        let first = alternatives.and_then(|all| all.iter().find(|schema| schema["type"] != "null"));
        if let Some(first) = first.cloned() {
            content["schema"] = first;
        }
    }
}

/// Describes the patch of a contact: each list of entries may also be an object of patches by id.
fn describe_contact_patch(operation: &mut Value, schemas: &Value) {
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
        content["schema"] = schema.clone();
    }
}

/// Adds what follows from the path, the method and the parameters of an operation.
fn complete(path: &str, method: &str, operation: &mut Value) {
    let has_parameter = |name: &str| {
        let parameters = operation["parameters"].as_array();
        parameters.is_some_and(|all| all.iter().any(|parameter| parameter["name"] == name))
    };
    let is_read_by_post =
        READS_BY_POST.contains(&operation["operationId"].as_str().unwrap_or_default());
    let reads = method == "get" || is_read_by_post;
    let conditional = has_parameter("If-None-Match");
    let in_session = has_parameter("Grapevine-Token");
    let fenced = has_parameter("Grapevine-Lease");
    let body = &operation["requestBody"]["content"];
    let (has_body, has_json) = (body.is_object(), body["application/json"].is_object());
    let guarded = !OPEN.contains(&path);
    // Leases have a session too, but their own majority.
    if in_session && !reads && !path.starts_with("/v1/leases") {
        write_concern::describe(operation);
    }
    operation["security"] = if guarded {
        // Without any token in the cluster, requests need none.
        json!([{"bearer": []}, {}])
    } else {
        json!([])
    };
    let Some(responses) = operation["responses"].as_object_mut() else {
        return;
    };
    if reads && conditional {
        let unchanged =
            json!({"description": "Not changed: it still has the entity tag of `If-None-Match`"});
        responses.insert("304".to_owned(), unchanged);
    }
    let expected: [(u16, bool); 12] = [
        (400, path.starts_with("/v1/")),
        (401, guarded),
        (403, guarded),
        (409, fenced),
        (412, conditional),
        (413, has_body),
        (415, has_json),
        (422, has_json),
        (429, guarded),
        (500, true),
        (503, true),
        (507, !reads),
    ];
    for (status, applies) in expected {
        if applies {
            let response = responses.entry(status.to_string());
            response.or_insert_with(|| json!({"description": ""}));
        }
    }
    let too_long = "The request line and headers are longer than 32 KiB. The response has no body";
    responses.insert("431".to_owned(), json!({"description": too_long}));
    for (status, response) in responses.iter_mut().filter(|(status, _)| *status != "431") {
        if status.starts_with(['4', '5']) {
            complete_problem(status, response);
        } else if status.starts_with('2') || status == "304" {
            let tagged = conditional && method != "delete";
            complete_success(response, tagged, in_session && !reads);
        }
    }
}

fn complete_problem(status: &str, response: &mut Value) {
    let kinds = ProblemKind::ALL.iter();
    let kinds: Vec<String> = kinds
        .filter(|kind| kind.status().as_str() == status)
        .map(|kind| format!("`{}`: {}", kind.slug(), kind.title()))
        .collect();
    let text = response["description"].as_str().unwrap_or_default();
    let text = if text.is_empty() {
        kinds.join("; ")
    } else {
        format!("{text} ({})", kinds.join("; "))
    };
    response["description"] = text.into();
    if response.get("content").is_none() {
        response["content"] = json!({"application/problem+json": {"schema": {"$ref": PROBLEM}}});
    }
    if status == "503" {
        header(
            response,
            "Retry-After",
            "Seconds to wait before the next attempt",
            "integer",
        );
    }
}

fn complete_success(response: &mut Value, tagged: bool, in_session: bool) {
    if tagged {
        header(
            response,
            "ETag",
            "The strong entity tag of the current state",
            "string",
        );
    }
    if in_session {
        let text =
            "The session token of this write. Send it with a read, and any node shows the write";
        header(response, "Grapevine-Token", text, "string");
    }
}

fn header(response: &mut Value, name: &str, description: &str, kind: &str) {
    response["headers"][name] = json!({"description": description, "schema": {"type": kind}});
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_route_is_registered_with_its_description() {
        let mut source = include_str!("router.rs").to_owned();
        // The web page and CardDAV are not parts of this API.
        for other in [".merge(page::routes())", ".merge(dav::routes())"] {
            source = source.replace(other, "");
        }
        for other in [".route(", ".route_service(", ".nest(", ".merge("] {
            assert!(!source.contains(other), "use routes! in place of {other}");
        }
    }

    #[test]
    fn the_description_has_no_null_outside_of_examples() {
        // Null is allowed only in examples.
        fn nulls(value: &Value, at: &str, found: &mut Vec<String>) {
            match value {
                Value::Null => found.push(at.to_owned()),
                Value::Object(members) => {
                    for (name, value) in members.iter().filter(|(name, _)| *name != "example") {
                        nulls(value, &format!("{at}/{name}"), found);
                    }
                }
                Value::Array(items) => items.iter().for_each(|item| nulls(item, at, found)),
                Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
            }
        }
        let mut found = Vec::new();
        nulls(&description(), "", &mut found);
        assert_eq!(found, [""; 0]);
    }

    #[test]
    fn every_operation_has_its_own_name_a_summary_and_tags() {
        let mut description = description();
        let paths = description["paths"]
            .as_object_mut()
            .expect("the description has paths");
        let mut names = BTreeSet::new();
        for (_, method, operation) in operations(paths) {
            let name = operation["operationId"]
                .as_str()
                .expect("every operation has an id")
                .to_owned();
            assert!(
                names.insert(name.clone()),
                "two operations are named {name}"
            );
            for member in ["summary", "tags"] {
                assert!(
                    !operation[member].is_null(),
                    "{method} {name} has no {member}"
                );
            }
        }
    }

    #[test]
    fn the_docs_and_the_api_description_list_the_same_problems() {
        let documented: BTreeSet<&str> = include_str!("../../../docs/api.md")
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split_once("` | "))
            .filter(|(slug, _)| {
                slug.bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
            })
            .filter(|(_, rest)| rest.as_bytes().iter().take(3).all(u8::is_ascii_digit))
            .map(|(slug, _)| slug)
            .collect();
        let described = ProblemKind::ALL.iter().map(|kind| kind.slug()).collect();
        assert_eq!(documented, described);
    }
}
