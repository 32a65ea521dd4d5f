use serde_json::json;

use crate::support::{
    nodes::{MAX_BODY_BYTES, TestNode},
    responses::{NO_CONTENT, etag, expect, expect_problem, send},
};

#[tokio::test]
async fn a_value_is_returned_byte_for_byte() {
    let server = TestNode::start_api().await;
    let bytes: Vec<u8> = (0..=255).collect();
    let put = server
        .request("PUT", "/v1/kv/a")
        .header("content-type", "image/x-icon");
    let put = send(put.body(bytes.clone())).await;
    assert_eq!(put.status(), NO_CONTENT);
    let tag = etag(&put);
    let got = server.get("/v1/kv/a").await;
    assert_eq!(got.headers()["content-type"], "image/x-icon");
    assert_eq!(etag(&got), tag);
    assert_eq!(got.bytes().await.expect("bytes"), bytes);
    let head = send(server.request("HEAD", "/v1/kv/a")).await;
    assert_eq!(head.status().as_u16(), 200);
    assert_eq!(head.headers()["content-length"], "256");
    let empty = send(server.request("PUT", "/v1/kv/empty")).await;
    assert_eq!(empty.status(), NO_CONTENT);
    let got = server.get("/v1/kv/empty").await;
    assert_eq!(got.headers()["content-type"], "application/octet-stream");
    assert_eq!(got.bytes().await.expect("bytes").len(), 0);
}

#[tokio::test]
async fn a_deleted_key_is_absent_and_deleting_it_again_succeeds() {
    let server = TestNode::start_api().await;
    expect_problem(server.get("/v1/kv/a").await, 404, None).await;
    send(server.request("PUT", "/v1/kv/a").body("1")).await;
    assert_eq!(server.delete("/v1/kv/a").await.status(), NO_CONTENT);
    expect_problem(server.get("/v1/kv/a").await, 404, None).await;
    let root = server.vectors();
    assert_eq!(server.delete("/v1/kv/a").await.status(), NO_CONTENT);
    assert_ne!(
        server.vectors(),
        root,
        "a delete counts against values that have not arrived"
    );
    expect_problem(server.get("/v1/kv/a").await, 404, None).await;
}

#[tokio::test]
async fn a_key_is_any_text_and_may_contain_slashes() {
    let server = TestNode::start_api().await;
    for (path, key) in [
        ("a/b/c", "a/b/c"),
        ("a%2Fb", "a/b"),
        ("caf%C3%A9", "café"),
        ("%E2%82%AC%20%3F%23", "€ ?#"),
        ("a+b", "a+b"),
        ("trailing/", "trailing/"),
    ] {
        let at = format!("/v1/kv/{path}");
        assert_eq!(
            send(server.request("PUT", &at).body(key)).await.status(),
            NO_CONTENT
        );
        assert_eq!(server.get(&at).await.text().await.expect("text"), key);
        let query = [("prefix", key), ("limit", "1000")];
        let listed = expect(
            send(server.request("GET", "/v1/kv").query(&query)).await,
            200,
        )
        .await;
        let keys = listed["items"].as_array().expect("items").iter();
        assert!(
            keys.map(|item| &item["key"]).any(|listed| listed == key),
            "{key}"
        );
    }
    assert_eq!(
        server.get("/v1/kv/a/b").await.text().await.expect("text"),
        "a/b",
        "an escaped slash equals a slash"
    );
}

#[tokio::test]
async fn invalid_keys_are_refused() {
    let server = TestNode::start_api().await;
    for key in ["%FF%FE".to_owned(), "x".repeat(1_025), "%C3%A9".repeat(513)] {
        let at = format!("/v1/kv/{key}");
        expect_problem(server.get(&at).await, 400, Some("key")).await;
        let put = send(server.request("PUT", &at).body("1")).await;
        expect_problem(put, 400, Some("key")).await;
        expect_problem(server.delete(&at).await, 400, Some("key")).await;
    }
    let longest = format!("/v1/kv/{}", "x".repeat(1_024));
    assert_eq!(
        send(server.request("PUT", &longest)).await.status(),
        NO_CONTENT
    );
    let unknown = send(server.request("PUT", "/v1/kv/a?tll=5")).await;
    expect_problem(unknown, 400, Some("tll")).await;
}

#[tokio::test]
async fn a_body_at_the_size_limit_is_accepted_and_a_larger_one_is_refused() {
    let server = TestNode::start_api().await;
    let largest = send(
        server
            .request("PUT", "/v1/kv/a")
            .body(vec![7; MAX_BODY_BYTES]),
    )
    .await;
    assert_eq!(largest.status(), NO_CONTENT);
    for bytes in [MAX_BODY_BYTES + 1, 20 * MAX_BODY_BYTES] {
        let above = send(server.request("PUT", "/v1/kv/a").body(vec![8; bytes])).await;
        expect_problem(above, 413, Some("body")).await;
    }
    let stored = server.get("/v1/kv/a").await.bytes().await.expect("bytes");
    assert_eq!(stored, vec![7; MAX_BODY_BYTES]);
}

#[tokio::test]
async fn invalid_content_types_are_refused() {
    let server = TestNode::start_api().await;
    for content_type in ["x".repeat(256), "text/\u{e9}".to_owned()] {
        let put = server
            .request("PUT", "/v1/kv/a")
            .header("content-type", content_type.into_bytes());
        expect_problem(send(put.body("1")).await, 422, Some("Content-Type")).await;
    }
}

#[tokio::test]
async fn conditions_guard_keys() {
    let server = TestNode::start_api().await;
    let put = |header: &'static str, tag: String| {
        send(
            server
                .request("PUT", "/v1/kv/a")
                .header(header, tag)
                .body("1"),
        )
    };
    expect_problem(put("if-match", "*".to_owned()).await, 412, Some("If-Match")).await;
    let tag = etag(&put("if-none-match", "*".to_owned()).await);
    expect_problem(
        put("if-none-match", "*".to_owned()).await,
        412,
        Some("If-None-Match"),
    )
    .await;
    let next = etag(&put("if-match", tag.clone()).await);
    assert_ne!(next, tag, "the same bytes written again get a new tag");
    expect_problem(put("if-match", tag.clone()).await, 412, Some("If-Match")).await;
    let same = send(
        server
            .request("GET", "/v1/kv/a")
            .header("if-none-match", &next),
    )
    .await;
    assert_eq!(same.status().as_u16(), 304);
    let stale = server
        .request("DELETE", "/v1/kv/a")
        .header("if-match", &tag);
    expect_problem(send(stale).await, 412, Some("If-Match")).await;
    let fresh = server
        .request("DELETE", "/v1/kv/a")
        .header("if-match", &next);
    assert_eq!(send(fresh).await.status(), NO_CONTENT);
}

#[tokio::test]
async fn a_list_shows_the_size_type_and_time_of_each_key() {
    let server = TestNode::start_api().await;
    for key in ["b", "a/1", "a/2", "A"] {
        let put = server
            .request("PUT", &format!("/v1/kv/{key}"))
            .header("content-type", "text/plain");
        send(put.body("12345")).await;
    }
    server.delete("/v1/kv/a/2").await;
    let listed = expect(server.get("/v1/kv?prefix=a").await, 200).await;
    assert_eq!(listed["next"], json!(null));
    let items = listed["items"].as_array().expect("items");
    assert_eq!(items.len(), 1);
    assert_eq!(items[0]["key"], "a/1");
    assert_eq!(items[0]["content_type"], "text/plain");
    assert_eq!(items[0]["size"], 5);
    assert!(
        items[0]["updated_at"]
            .as_str()
            .expect("a time")
            .ends_with('Z')
    );
}

#[tokio::test]
async fn a_number_is_counted_and_stays_a_key_value() {
    let server = TestNode::start_api().await;
    let add = async |body| server.json("POST", "/v1/kv/stock/increment", &body).await;
    let added = add(json!({})).await;
    let tag = etag(&added);
    assert_eq!(
        expect(added, 200).await,
        json!({"key": "stock", "value": 1})
    );
    let got = server.get("/v1/kv/stock").await;
    assert_eq!(
        (etag(&got), &got.headers()["content-type"]),
        (tag, &"text/plain".parse().expect("a type"))
    );
    assert_eq!(got.text().await.expect("a text"), "1");
    let put = server.request("PUT", "/v1/kv/stock?ttl=60").body("40");
    assert_eq!(send(put).await.status(), NO_CONTENT);
    let added = add(json!({"by": -2})).await;
    assert!(added.headers().contains_key("grapevine-expires"));
    let tag = etag(&added);
    assert_eq!(expect(added, 200).await["value"], 38);
    let listed = expect(server.get("/v1/kv").await, 200).await;
    assert_eq!(listed["items"][0]["size"], 2);
    let guarded = |tag: &str| {
        let request = server.request("POST", "/v1/kv/stock/increment");
        send(request.header("if-match", tag).json(&json!({"by": 2})))
    };
    assert_eq!(expect(guarded(&tag).await, 200).await["value"], 40);
    expect_problem(guarded(&tag).await, 412, Some("If-Match")).await;
    expect_problem(add(json!({"by": i64::MAX})).await, 409, Some("by")).await;
    expect_problem(add(json!({"by": "1"})).await, 422, Some("by")).await;
    let keyed = server
        .request("POST", "/v1/kv/stock/increment")
        .header("idempotency-key", "1");
    expect_problem(send(keyed).await, 422, Some("Idempotency-Key")).await;
    assert_eq!(server.delete("/v1/kv/stock").await.status(), NO_CONTENT);
    expect_problem(server.get("/v1/kv/stock").await, 404, None).await;
    assert_eq!(expect(add(json!({"by": 5})).await, 200).await["value"], 5);
    send(server.request("PUT", "/v1/kv/stock").body("many")).await;
    expect_problem(add(json!({})).await, 409, None).await;
}
