//! `/openapi.json`: the `OpenAPI` 3.1 description of this API, generated from the routes.
//!
//! Each handler describes only what is specific to it. This module adds the rest: the problems of
//! the operation, the headers of its responses, and status 304 where a read can be conditional.

pub mod describe;
pub(crate) mod docs;
mod headers;
pub(crate) mod manual;
pub(crate) mod sections;
mod write_concern;

use grapevine_model::Role;
use serde_json::{Map, Value, json};
use utoipa::{
    OpenApi, PartialSchema as _,
    openapi::{Components, Paths, RefOr, Schema, path::Operation},
};
pub use write_concern::describe_hinted;

use crate::{policy::Policy, problem::ProblemKind};

const PROBLEM: &str = "#/components/schemas/Problem";

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Grapevine",
        description = "An offline-first database that stays writable when the network does not. \
            Every node accepts every request, and acknowledges a write once it is on its disk.",
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0"),
        contact()
    ),
    servers((url = "/", description = "This node; every other node takes the same requests")),
    tags(
        (name = "data: maps", description = "JSON records whose fields merge one by one"),
        (name = "data: key-values", description = "Values of any content type under keys"),
        (name = "data: counters", description = "Counters that every node can change at any time"),
        (name = "data: sets", description = "Sets of members that every node can add and remove"),
        (name = "data: topics", description = "Messages, in the same order on every node"),
        (name = "data: sync", description = "Batches, offline edits, and the changes of others"),
        (name = "data: conflicts", description = "Values that lost a merge, and how to settle them"),
        (name = "advanced: key-values", description = "Numbers and lifetimes"),
        (name = "advanced: counters", description = "Lists, resets, lifetimes and external counts"),
        (name = "advanced: sets", description = "Whole sets and single members"),
        (name = "advanced: topics", description = "Retention, streams and single messages"),
        (name = "advanced: conflicts", description = "Counts, and the conflicts of one item"),
        (name = "advanced: files", description = "Photos and other files that maps name"),
        (name = "admin: schemas", description = "Rules and indexes for the maps under a prefix"),
        (name = "admin: cluster", description = "Members, sharding and repairs"),
        (name = "admin: access", description = "Access tokens and users"),
        (name = "admin: backups", description = "Backups, and bundles that carry data as files"),
        (name = "admin: health", description = "Health checks, metrics and this description")
    )
)]
struct Introduction;

/// A category of operations in the description.
#[derive(Clone, Copy, Debug)]
pub struct OperationTag {
    /// The `tag` of `#[utoipa::path]`. The text before a colon is its section in `/docs`.
    pub name: &'static str,
    /// One line about the category.
    pub description: &'static str,
    /// The tag of the core before which it is listed.
    pub before: &'static str,
}

/// The parts of a feature's API description besides the `#[utoipa::path]` of its handlers.
#[derive(Clone, Copy, Debug)]
pub struct DescriptionOptions {
    /// The tags that the operations use.
    pub tags: &'static [OperationTag],
    /// Changes the JSON of each operation of the feature. It can also add to the schemas.
    pub amend: fn(&mut Value, &mut Value),
}

impl Default for DescriptionOptions {
    fn default() -> Self {
        Self {
            tags: &[],
            amend: |_, _| {},
        }
    }
}

/// The part of the description that the core or one feature gives.
#[derive(Default)]
pub(crate) struct Description {
    operations: Vec<DescribedOperation>,
    components: Components,
    pub(crate) options: DescriptionOptions,
}

/// One method of one path.
pub(crate) struct DescribedOperation {
    pub(crate) path: String,
    /// In lower case.
    method: &'static str,
    policy: Policy,
    pub(crate) description: Operation,
}

impl DescribedOperation {
    /// Returns the path for the router. It ends with a wildcard such as `{*key}`, if there is one,
    /// because axum allows nothing after it. The handler then checks the rest.
    pub(crate) fn route(&self) -> &str {
        match self.path.rfind('}') {
            Some(end) if self.path.contains("{*") => &self.path[..=end],
            _ => &self.path,
        }
    }
}

impl Description {
    /// Adds the only operation in `paths`, and returns it.
    pub(crate) fn add(
        &mut self,
        policy: Policy,
        paths: Paths,
        schemas: Vec<(String, RefOr<Schema>)>,
    ) -> &DescribedOperation {
        self.components.schemas.extend(schemas);
        let index = self.operations.len();
        for (path, item) in paths.paths {
            let methods = [
                ("get", item.get),
                ("post", item.post),
                ("put", item.put),
                ("patch", item.patch),
                ("delete", item.delete),
            ];
            for (method, description) in methods {
                self.operations
                    .extend(description.map(|description| DescribedOperation {
                        path: path.clone(),
                        method,
                        policy,
                        description,
                    }));
            }
        }
        assert_eq!(
            self.operations.len(),
            index + 1,
            "each handler needs a policy of its own"
        );
        &self.operations[index]
    }
}

/// Returns the whole description as JSON.
pub(crate) fn description(parts: &[Description]) -> Value {
    let mut described = Introduction::openapi();
    let schemas = parts
        .iter()
        .flat_map(|part| part.components.schemas.clone());
    described
        .components
        .get_or_insert_default()
        .schemas
        .extend(schemas);
    let mut description = json!(described);
    let schemas = &mut description["components"]["schemas"];
    schemas["Problem"] = json!(describe::ProblemSchema::schema());
    schemas["Problem"]["properties"]["type"]["enum"] =
        ProblemKind::ALL.iter().map(|kind| kind.urn()).collect();
    schemas["Hinted"] = json!(grapevine_api::Hinted::schema());
    name_items(schemas);
    flatten_edit(schemas);
    description["components"]["securitySchemes"]["bearer"] = json!({
        "type": "http",
        "scheme": "bearer",
        "description": "An access token, created with `/v1/tokens`. Requests need one as soon as the cluster has one.",
    });
    for part in parts {
        add_tags(&mut description["tags"], part.options.tags);
        for operation in &part.operations {
            let mut json = json!(operation.description);
            forget_null(&mut json);
            (part.options.amend)(&mut json, &mut description["components"]["schemas"]);
            complete(
                &operation.path,
                operation.method,
                &mut json,
                operation.policy,
            );
            // A route has a parameter for the rest of a path as `{*name}`, OpenAPI as `{name}`.
            description["paths"][operation.path.replace("{*", "{")][operation.method] = json;
        }
    }
    allow_any_fields(&mut description);
    description
}

/// The small part of the description of an operation that stays in memory.
pub(crate) struct Usage {
    pub(crate) method: String,
    pub(crate) path: String,
    /// The part of the path that the router knows.
    pub(crate) route: String,
    pub(crate) summary: String,
    /// `None` if the operation takes no JSON.
    pub(crate) example: Option<Value>,
}

pub(crate) fn usages(parts: &[Description]) -> Vec<Usage> {
    let operations = parts.iter().flat_map(|part| &part.operations);
    let usages = operations.map(|operation| {
        let description = json!(operation.description);
        let body = description.pointer("/requestBody/content/application~1json");
        Usage {
            method: operation.method.to_uppercase(),
            path: operation.path.replace('*', ""),
            route: operation.route().replace('*', ""),
            summary: operation.description.summary.clone().unwrap_or_default(),
            example: body.map(|body| body.get("example").cloned().unwrap_or(json!({}))),
        }
    });
    usages.collect()
}

/// Says that an object without listed fields can have any. That is the default of JSON Schema, but
/// generators of clients assume the opposite.
fn allow_any_fields(value: &mut Value) {
    let is_object = value["type"] == "object" || value["type"][0] == "object";
    if let Some(fields) = value.as_object_mut() {
        if is_object && !fields.contains_key("properties") {
            fields.entry("additionalProperties").or_insert(true.into());
        }
        fields.values_mut().for_each(allow_any_fields);
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(allow_any_fields);
    }
}

/// Describes a body without a schema as bytes, in the only form that all generators know.
fn describe_bytes(body: &mut Value) {
    let mut contents = body["content"]
        .as_object()
        .into_iter()
        .flat_map(Map::values);
    if contents.any(|content| content["schema"].is_null()) {
        body["content"]["application/octet-stream"]["schema"] =
            json!({"type": "string", "format": "binary"});
    }
}

fn add_tags(listed: &mut Value, tags: &[OperationTag]) {
    let listed = listed.as_array_mut().expect("the core has tags");
    for tag in tags {
        let index = listed.iter().position(|other| other["name"] == tag.before);
        let tag = json!({"name": tag.name, "description": tag.description});
        listed.insert(index.unwrap_or(listed.len()), tag);
    }
}

/// Describes an edit as one object. With `allOf`, its write would forbid its other fields.
fn flatten_edit(schemas: &mut Value) {
    let mut edit = schemas["WriteBody"].clone();
    let options = schemas
        .as_object_mut()
        .and_then(|all| all.remove("EditOptions"))
        .unwrap_or_default();
    for (name, property) in options["properties"].as_object().into_iter().flatten() {
        edit["properties"][name] = property.clone();
    }
    edit["required"] = json!(["id", "at", "collection", "op"]);
    edit["description"] = schemas["EditBody"]["description"].take();
    schemas["EditBody"] = edit;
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

/// Adds what follows from the path, the method and the parameters of an operation.
fn complete(path: &str, method: &str, operation: &mut Value, policy: Policy) {
    let has_parameter = |name: &str| {
        let parameters = operation["parameters"].as_array();
        parameters.is_some_and(|all| all.iter().any(|parameter| parameter["name"] == name))
    };
    let guarded = policy.role.is_some();
    // Some operations only read although their method is not GET. Their role shows that.
    let reads = method == "get" || policy.role == Some(Role::Read);
    let conditional = has_parameter("If-None-Match");
    let in_session = has_parameter("Grapevine-Token");
    let has_key = has_parameter("Idempotency-Key");
    let has_minimal = has_parameter("Prefer");
    let fenced = has_parameter("Grapevine-Lease");
    let body = &operation["requestBody"]["content"];
    let has_body = body.is_object();
    let has_json = body["application/json"].is_object();
    if has_body {
        let body = &mut operation["requestBody"];
        describe_bytes(body);
        if body["content"].get("application/octet-stream").is_some() {
            body["required"] = true.into();
        }
    }
    if in_session && !reads && policy.has_write_concern {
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
    // The descriptions can stay empty here, because `complete_problem` fills them in.
    let expected: [(u16, bool); 12] = [
        (400, path.starts_with("/v1/")),
        (401, guarded),
        (403, guarded),
        (409, fenced),
        (412, conditional),
        (413, has_body),
        (415, has_json),
        (422, method != "get"),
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
    // Status 431 has no body, so it must not get the schema of a problem.
    for (status, response) in responses.iter_mut().filter(|(status, _)| *status != "431") {
        if status.starts_with(['4', '5']) {
            complete_problem(status, response);
        } else if status.starts_with('2') || status == "304" {
            let removes = method == "delete" || (method == "post" && status == "204");
            let has_etag = conditional && !removes && !(has_minimal && status == "204");
            complete_success(response, has_etag, in_session && !reads);
            if has_key {
                let text = "`true` if the request was made before with its idempotency key";
                header(response, "Idempotent-Replayed", text, "string");
            }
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
        let text = "Seconds to wait before the next attempt";
        header(response, "Retry-After", text, "integer");
    }
}

fn complete_success(response: &mut Value, has_etag: bool, in_session: bool) {
    describe_bytes(response);
    // The schema of an event stream has no type, because tools disagree: client generators apply
    // it to the whole text, and schemathesis to each parsed event.
    if let Some(schema) = response.pointer_mut("/content/text~1event-stream/schema") {
        *schema = json!({"description": "Server-sent events, each with JSON in its `data`"});
    }
    if let Some(header) = response.pointer_mut("/headers/Grapevine-Expires") {
        header["description"] = "When the item expires, if it does (RFC 3339)".into();
    }
    if let Some(header) = response.pointer_mut("/headers/Grapevine-Version") {
        header["description"] = "The `version` for an offline edit".into();
    }
    if has_etag {
        let text = "The strong entity tag of the current state";
        header(response, "ETag", text, "string");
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
    fn the_docs_and_the_api_description_list_the_same_problems() {
        let documented: BTreeSet<&str> = include_str!("../../../docs/reference/http.md")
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
