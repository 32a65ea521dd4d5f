//! The schemas that a node accepts, and the errors that they find in stored records.

use serde_json::{Map, Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

/// Stores `record`, and returns its errors by `schema`.
async fn errors(node: &TestNode, schema: &Value, record: &Value) -> Vec<String> {
    let stored = node.json("PUT", "/v1/maps/o1", record).await;
    assert!(stored.status().is_success(), "{stored:?}");
    let page = expect(node.json("POST", "/v1/schemas/o/check", schema).await, 200).await;
    let errors = page["items"][0]["errors"].as_array().into_iter().flatten();
    errors
        .map(|error| {
            ["path", "reason"]
                .map(|name| error[name].as_str().expect("a text"))
                .join(" ")
        })
        .collect()
}

fn nested(depth: usize, name: &str) -> Value {
    (0..depth).fold(json!({}), |inner, _| json!({ name: inner }))
}

#[tokio::test]
async fn a_bad_schema_is_refused_with_its_reason() {
    let node = TestNode::start_api().await;
    let field = |schema: Value| json!({"properties": {"a": schema}});
    let mut doubling: Map<_, _> = (0..40)
        .map(|level| {
            let next = json!({"$ref": format!("#/$defs/{}", level + 1)});
            (level.to_string(), json!({"allOf": [next, next]}))
        })
        .collect();
    doubling.insert("40".to_owned(), json!({}));
    for (schema, reason) in [
        (
            field(json!({"type": "text"})),
            "/properties/a/type must be one of",
        ),
        (json!({"required": "a"}), "/required must be an array"),
        (field(json!({"pattern": "(a)\\1"})), "backreferences"),
        (
            json!({"$ref": "file:///etc/hosts"}),
            "a part of this schema",
        ),
        (
            json!({"$schema": "http://127.0.0.1:1/"}),
            "must name the draft",
        ),
        (json!({"$ref": "#"}), "cycle"),
        (json!({"$defs": doubling}), "too many"),
        (nested(100, "not"), "too deeply"),
        (field(field(json!({"readOnly": true}))), "top-level field"),
        (field(json!({"x-stamp": "me"})), "creator"),
        (json!({"x-indexes": "a"}), "must be a list"),
        (json!({"title": "x".repeat(70_000)}), "at most 65536 bytes"),
    ] {
        let response = node.json("PUT", "/v1/schemas/o", &schema).await;
        let problem = expect_problem(response, 422, Some("schema")).await;
        assert!(problem["detail"].to_string().contains(reason), "{problem}");
    }
    expect(
        node.json("PUT", "/v1/schemas/o%2Fa*", &json!({})).await,
        422,
    )
    .await;
    assert_eq!(
        expect(node.get("/v1/schemas").await, 200).await["items"],
        json!([])
    );
    expect(send(node.request("DELETE", "/v1/schemas/o")).await, 404).await;
}

#[tokio::test]
async fn each_error_names_its_own_path() {
    let node = TestNode::start_api().await;
    let schema = json!({
        "required": ["a/b"], "additionalProperties": false,
        "properties": {
            "due": {"anyOf": [{"type": "string", "format": "date"}, {"type": "null"}]},
            "prices": {"items": {"multipleOf": 0.01}},
        }
    });
    let record = json!({"due": "soon", "prices": [19.99, 0.07, 0.075], "x": 1});
    assert_eq!(
        errors(&node, &schema, &record).await,
        [
            "/a~1b is required",
            "/due must have the format date",
            "/prices/2 must be a multiple of 0.01",
            "/x is not allowed"
        ]
    );
}

#[tokio::test]
async fn the_check_of_a_hostile_record_ends_with_an_error() {
    let node = TestNode::start_api().await;
    let tree = json!({"properties": {"a": {"$ref": "#"}}});
    // The deepest record and the deepest schema fit on the stack.
    assert_eq!(errors(&node, &tree, &nested(50, "a")).await, [""; 0]);
    assert_eq!(
        errors(&node, &nested(32, "items"), &json!({"a": 1})).await,
        [""; 0]
    );
    let list = |schema: Value| json!({"properties": {"a": schema}});
    let zeros = json!({"a": vec![0; 20_000]});
    for (schema, record) in [
        (json!({"allOf": [tree, tree]}), nested(30, "a")),
        (tree, nested(60, "a")),
        (list(json!({"uniqueItems": true})), zeros.clone()),
        (list(json!({"items": {"type": "string"}})), zeros),
    ] {
        let errors = errors(&node, &schema, &record).await;
        assert!(
            errors[0].contains("too large") && errors.len() <= 20,
            "{errors:?}"
        );
    }
    let text = json!({"a": "a".repeat(1_000) + "b"});
    assert_eq!(
        errors(&node, &list(json!({"pattern": "^(a+)+$"})), &text).await,
        ["/a must match the pattern ^(a+)+$"]
    );
}
