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
async fn single_fields_are_read_set_counted_and_deleted() {
    let server = TestNode::start_api().await;
    let at = |field: &str| format!("/v1/maps/m/fields/{field}");
    let put = async |field, value| server.json("PUT", &at(field), &value).await;
    assert_eq!(expect(put("a%2Fb", json!("x")).await, 201).await, "x");
    assert_eq!(
        expect(put("a%2Fb", json!([1])).await, 200).await,
        json!([1])
    );
    let bytes = json!({"$base64": "/wA="});
    expect(put("bytes", bytes.clone()).await, 201).await;
    assert_eq!(expect(server.get(&at("bytes")).await, 200).await, bytes);
    let count = async |by| {
        let counted = server
            .json("POST", &at("n/increment"), &json!({"by": by}))
            .await;
        expect(counted, 200).await["value"].clone()
    };
    assert_eq!((count(5).await, count(-2).await), (json!(5), json!(3)));
    let map = expect(server.get("/v1/maps/m").await, 200).await;
    assert_eq!(map, json!({"a/b": [1], "bytes": bytes, "n": 3}));
    let refused = server
        .json("POST", &at("bytes/increment"), &json!({}))
        .await;
    expect_problem(refused, 409, None).await;
    assert_eq!(server.delete(&at("n")).await.status(), NO_CONTENT);
    expect_problem(server.get(&at("n")).await, 404, None).await;
    expect_problem(put("n", json!(null)).await, 422, Some("field")).await;
    for (body, field) in [
        (json!({}), "body"),
        (json!([1]), "body"),
        (json!({"a": {"$base64": "?"}}), "field"),
    ] {
        let refused = server.json("PUT", "/v1/maps/m", &body).await;
        expect_problem(refused, 422, Some(field)).await;
    }
}
