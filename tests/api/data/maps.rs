//! Maps: JSON objects whose fields merge.

use serde_json::json;

use crate::support::{
    nodes::TestNode,
    responses::{NO_CONTENT, etag, expect, expect_problem, send},
};

#[tokio::test]
async fn a_map_is_stored_patched_and_deleted() {
    let server = TestNode::start_api().await;
    expect_problem(server.get("/v1/maps/a%2Fb").await, 404, None).await;
    let fields = json!({"theme": "dark", "size": 12, "nested": {"x": 1, "y": 2}});
    let put = server.json("PUT", "/v1/maps/a%2Fb?ttl=60", &fields).await;
    assert!(put.headers().contains_key("grapevine-expires"));
    let tag = etag(&put);
    assert_eq!(expect(put, 201).await, fields);
    let got = server.get("/v1/maps/a%2Fb").await;
    assert_eq!(etag(&got), tag);
    assert_eq!(expect(got, 200).await, fields);
    let patch = json!({"size": null, "nested": {"x": null, "z": [3]}, "new": true});
    let patched = server.json("PATCH", "/v1/maps/a%2Fb", &patch).await;
    assert!(patched.headers().contains_key("grapevine-expires"));
    let expected = json!({"theme": "dark", "nested": {"y": 2, "z": [3]}, "new": true});
    assert_eq!(expect(patched, 200).await, expected);
    let guarded = server
        .request("PATCH", "/v1/maps/a%2Fb")
        .header("if-match", tag);
    expect_problem(
        send(guarded.json(&json!({"a": 1}))).await,
        412,
        Some("If-Match"),
    )
    .await;
    let listed = expect(server.get("/v1/maps?prefix=a/").await, 200).await;
    assert_eq!(listed["items"][0]["key"], "a/b");
    assert_eq!(listed["items"][0]["fields"], expected);
    assert_eq!(server.delete("/v1/maps/a%2Fb").await.status(), NO_CONTENT);
    expect_problem(server.get("/v1/maps/a%2Fb").await, 404, None).await;
    let again = server
        .json("PATCH", "/v1/maps/a%2Fb", &json!({"one": 1}))
        .await;
    assert!(!again.headers().contains_key("grapevine-expires"));
    assert_eq!(expect(again, 201).await, json!({"one": 1}));
}

#[tokio::test]
async fn a_key_has_plain_slashes_unless_it_ends_like_a_route() {
    let server = TestNode::start_api().await;
    for (path, key) in [
        ("tasks/oil", "tasks/oil"),
        ("a//b%2Fc/", "a//b/c/"),
        ("conflicts", "conflicts"),
        ("b/conflicts/1", "b/conflicts/1"),
        ("c/d%2Fconflicts", "c/d/conflicts"),
    ] {
        let fields = json!({ "key": key });
        expect(
            server
                .json("PUT", &format!("/v1/maps/{path}?ttl=1h"), &fields)
                .await,
            201,
        )
        .await;
        let escaped = format!("/v1/maps/{}", key.replace('/', "%2F"));
        assert_eq!(expect(server.get(&escaped).await, 200).await, fields);
        let conflicts = server.get(&format!("/v1/maps/{path}/conflicts")).await;
        assert_eq!(expect(conflicts, 200).await["items"], json!([]));
    }
    for (method, path, body, status) in [
        ("PUT", "/v1/maps/c/d/conflicts", json!({"a": 1}), 405),
        (
            "PUT",
            "/v1/counters/a/b/tallies/till",
            json!({"value": 2}),
            200,
        ),
        ("PATCH", "/v1/sets/a/b", json!({"add": ["m"]}), 201),
    ] {
        expect(server.json(method, path, &body).await, status).await;
    }
    assert_eq!(
        expect(server.get("/v1/counters/a/b").await, 200).await,
        json!({"key": "a/b", "value": 2})
    );
    expect(server.get("/v1/sets/a/b/members/m").await, 200).await;
}

#[tokio::test]
async fn a_put_keeps_a_null_and_a_patch_removes_it() {
    let server = TestNode::start_api().await;
    let schema = json!({"required": ["due"], "properties": {"due": {"type": ["string", "null"]}}});
    assert!(
        server
            .json("PUT", "/v1/schemas/tasks/", &schema)
            .await
            .status()
            .is_success()
    );
    let task = json!({"due": null, "owner": null, "site": {"floor": null}});
    expect(server.json("PUT", "/v1/maps/tasks/oil", &task).await, 201).await;
    assert_eq!(
        expect(server.get("/v1/maps/tasks/oil").await, 200).await,
        task
    );
    let remove = async |field: &str| {
        server
            .json("PATCH", "/v1/maps/tasks/oil", &json!({field: null}))
            .await
    };
    assert_eq!(
        expect(remove("owner").await, 200).await,
        json!({"due": null, "site": {"floor": null}})
    );
    expect(remove("due").await, 422).await;
}

#[tokio::test]
async fn fields_hold_bytes_and_are_counted_in_a_batch() {
    let server = TestNode::start_api().await;
    let bytes = json!({"$base64": "/wA="});
    let tag = etag(
        &server
            .json("PUT", "/v1/maps/m", &json!({"bytes": bytes}))
            .await,
    );
    for (field, by, if_match, status) in [
        ("n", 5, &*tag, 200),
        ("n", 5, &tag, 412),
        ("n", -2, "*", 200),
        ("bytes", 1, "*", 409),
    ] {
        let batch = json!({"writes": [{
            "collection": "maps", "key": "m", "op": "increment", "field": field, "by": by,
            "if_match": if_match,
        }]});
        let response = expect(server.json("POST", "/v1/batch", &batch).await, 200).await;
        assert_eq!(response["results"][0]["status"], status);
    }
    let map = expect(server.get("/v1/maps/m").await, 200).await;
    assert_eq!(map, json!({"bytes": bytes, "n": 3}));
    for (body, field) in [
        (json!({}), "body"),
        (json!([1]), "body"),
        (json!({"a": {"$base64": "?"}}), "field"),
    ] {
        let refused = server.json("PUT", "/v1/maps/m", &body).await;
        expect_problem(refused, 422, Some(field)).await;
    }
}

#[tokio::test]
async fn a_write_that_prefers_a_minimal_response_returns_no_fields() {
    let server = TestNode::start_api().await;
    let write = |method, path, prefer, body| {
        send(
            server
                .request(method, path)
                .header("prefer", prefer)
                .json(&body),
        )
    };
    for (method, prefer, body, status) in [
        ("PUT", "return=minimal", json!({"a": 1}), 201),
        (
            "PUT",
            "wait=5, Return = \"minimal\"; x",
            json!({"b": 2}),
            204,
        ),
        ("PATCH", "return=minimal", json!({"c": 3}), 204),
    ] {
        let response = write(method, "/v1/maps/m?ttl=60", prefer, body).await;
        assert_eq!(response.status(), status, "{prefer}");
        let has = |name| response.headers().contains_key(name);
        assert!(has("grapevine-expires") && has("grapevine-token") && !has("etag"));
        assert_eq!(response.text().await.expect("the body arrives"), "");
    }
    for prefer in [
        "return=representation, return=minimal",
        r#"x="\",return=minimal,""#,
    ] {
        let response = write("PATCH", "/v1/maps/m", prefer, json!({})).await;
        assert_eq!(expect(response, 200).await, json!({"b": 2, "c": 3}));
    }
    let writes = json!({"writes": [
        {"collection": "maps", "op": "put", "key": "n", "fields": {"a": 1}},
        {"collection": "maps", "op": "patch", "key": "n", "patch": {"a": 2}},
        {"collection": "maps", "op": "increment", "key": "n", "field": "a"},
        {"collection": "maps", "op": "patch", "key": "n", "patch": {"a": 9}, "if_none_match": "*"},
    ]});
    let batch = expect(
        write("POST", "/v1/batch", "return=minimal", writes).await,
        200,
    )
    .await;
    let results = &batch["results"];
    assert_eq!(results[0], json!({"status": 201}));
    assert_eq!(results[1], json!({"status": 204}));
    assert_eq!(results[2]["value"]["value"], 3);
    assert_eq!(results[3]["status"], 412);
}
