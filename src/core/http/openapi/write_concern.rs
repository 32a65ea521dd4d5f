//! Describes the write concern of the operations that write user data.

use grapevine_api::WriteConcern;
use serde_json::{Value, json};

/// The operations of the core whose write can be stored as a hint.
const HINTED: [&str; 2] = ["putKeyValue", "deleteKeyValue"];

/// Adds the header, and the responses that it can cause.
pub(super) fn describe(operation: &mut Value) {
    let header = json!({
        "name": WriteConcern::HEADER,
        "in": "header",
        "required": false,
        "description": "The number of replicas that make the write durable before the response, \
            or `majority` or `all`. With `any`, the node may store the write as a hint if no \
            replica can be reached. The default is the setting `write_concern`.",
        "schema": {"type": "string", "pattern": "^([1-9][0-9]{0,3}|majority|all|any)$"},
        "example": "majority",
    });
    if let Some(parameters) = operation["parameters"].as_array_mut() {
        parameters.push(header);
    }
    let responses = &mut operation["responses"];
    for status in ["422", "504"] {
        if responses[status].is_null() {
            responses[status] = json!({"description": ""});
        }
    }
    if HINTED.iter().any(|id| operation["operationId"] == *id) {
        describe_hinted(operation);
    }
}

/// Adds the response of a write that can be stored as a hint.
pub fn describe_hinted(operation: &mut Value) {
    operation["responses"]["202"] = json!({
        "description": "No replica can be reached, and the write is stored as a hint",
        "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Hinted"}}},
    });
}
