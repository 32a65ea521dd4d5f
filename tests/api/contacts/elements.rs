//! Phones, e-mail addresses, URLs and postal addresses, one by one.

use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

async fn with_ada() -> TestNode {
    let server = TestNode::start_api().await;
    let ada = json!({"name": "Ada", "phones": [{"id": "home", "label": "home", "number": "1"}]});
    expect(server.json("PUT", "/v1/contacts/ada", &ada).await, 201).await;
    server
}

async fn ada(server: &TestNode) -> Value {
    expect(server.get("/v1/contacts/ada").await, 200).await
}

async fn patch(server: &TestNode, patch: Value) -> Value {
    let response = server.json("PATCH", "/v1/contacts/ada", &patch).await;
    let contact = expect(response, 200).await;
    assert_eq!(ada(server).await, contact);
    contact
}

async fn expect_invalid(server: &TestNode, patch: Value, field: &str) {
    let before = ada(server).await;
    let response = server.json("PATCH", "/v1/contacts/ada", &patch).await;
    expect_problem(response, 422, Some(field)).await;
    assert_eq!(ada(server).await, before);
}

#[tokio::test]
async fn a_patch_adds_changes_and_removes_one_entry_and_the_others_stay() {
    let server = with_ada().await;
    for (list, field) in [
        ("phones", "number"),
        ("emails", "address"),
        ("urls", "url"),
        ("addresses", "street"),
    ] {
        let before = patch(&server, json!({list: {"home": {field: "1"}}})).await;
        let added = patch(&server, json!({list: {"boat": {field: "2"}}})).await;
        let mut home = before[list][0].clone();
        let boat = &added[list][1];
        assert_eq!(added[list], json!([home, boat]));
        assert_eq!([&boat["id"], &boat[field]], ["boat", "2"]);
        let changed = patch(&server, json!({list: {"home": {"label": "flat"}}})).await;
        home["label"] = "flat".into();
        assert_eq!(changed[list], json!([home, boat]));
        let removed = patch(&server, json!({list: {"home": null}})).await;
        assert_eq!(removed[list], json!([boat]));
        let empty = json!({list: {"boat": {field: ""}}});
        expect_invalid(&server, empty, &format!("{list}.boat.{field}")).await;
    }
}

#[tokio::test]
async fn a_postal_address_is_one_entry_of_many_parts() {
    let server = with_ada().await;
    let home = |parts: Value| json!({"addresses": {"home": parts}});
    let parts = json!({"street": "12 St James's Square", "locality": "London"});
    patch(&server, home(parts)).await;
    let parts = json!({"street": null, "country": "UK", "label": "home"});
    let expected = json!([{"id": "home", "label": "home", "street": null, "locality": "London",
        "region": null, "postal_code": null, "country": "UK", "po_box": null, "extended": null}]);
    assert_eq!(patch(&server, home(parts)).await["addresses"], expected);
    let empty = home(json!({"locality": null, "country": ""}));
    expect_invalid(&server, empty, "addresses.home.street").await;
}

#[tokio::test]
async fn a_repeated_patch_writes_nothing_and_a_stale_one_is_refused() {
    let server = with_ada().await;
    let tag = server.get("/v1/contacts/ada").await.headers()["etag"].clone();
    let change = json!({"phones": {"boat": {"number": "2"}, "home": null}});
    let first = patch(&server, change.clone()).await;
    assert_eq!(patch(&server, change.clone()).await, first);
    let stale = server.request("PATCH", "/v1/contacts/ada");
    let stale = send(stale.header("if-match", tag).json(&change)).await;
    expect_problem(stale, 412, Some("If-Match")).await;
}

#[tokio::test]
async fn invalid_entries_are_refused_with_their_field_and_write_nothing() {
    let server = with_ada().await;
    for (phones, field) in [
        (json!({"home": {"number": 1}}), "home.number"),
        (json!({"home": {"number": null}}), "home.number"),
        (json!({"home": {"number": " "}}), "home.number"),
        (json!({"home": {"number": "x".repeat(129)}}), "home.number"),
        (json!({"home": {"label": "x".repeat(65)}}), "home.label"),
        (json!({"home": {"address": "x"}}), "home.address"),
        (json!({"home": {"id": "other"}}), "home.id"),
        (json!({"home": []}), "home"),
        (json!({"new": {}}), "new.number"),
        (json!({"a b": {"number": "2"}}), "a b"),
    ] {
        let field = format!("phones.{field}");
        expect_invalid(&server, json!({"phones": phones}), &field).await;
    }
    let addition = json!({"phones": {"new": {"number": "2"}}});
    let missing = server.json("PATCH", "/v1/contacts/eve", &addition).await;
    expect_problem(missing, 404, None).await;
    let many: Vec<Value> = (0..100)
        .map(|number| json!({"number": number.to_string()}))
        .collect();
    patch(&server, json!({"phones": many})).await;
    expect_invalid(&server, addition, "phones").await;
}
