//! A request with an idempotency key takes effect once as a whole, or its key is refused.

use reqwest::Response;
use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{expect, send},
};

async fn post(server: &TestNode, path: &str, body: &Value) -> Response {
    send(
        server
            .request("POST", path)
            .header("Idempotency-Key", "key")
            .json(body),
    )
    .await
}

fn count(counter: &str) -> Value {
    json!({"collection": "counters", "op": "increment", "key": counter})
}

async fn counters(server: &TestNode) -> Value {
    expect(server.get("/v1/counters").await, 200).await["items"].take()
}

#[tokio::test]
async fn a_retry_is_marked_and_gets_the_first_response() {
    let server = TestNode::start_api().await;
    for (path, body, status) in [
        ("/v1/counters/a/increment?ttl=100", json!({"by": 2}), 200),
        (
            "/v1/topics/news/messages",
            json!({"author": "ann", "body": "hi"}),
            201,
        ),
        ("/v1/contacts", json!({"name": "Ann"}), 201),
        (
            "/v1/batch",
            json!({"writes": [count("a"), count("b")]}),
            200,
        ),
    ] {
        let first = post(&server, path, &body).await;
        assert!(
            !first.headers().contains_key("idempotent-replayed"),
            "{path}"
        );
        expect(
            send(server.request("POST", "/v1/counters/a/increment")).await,
            200,
        )
        .await;
        let retry = post(&server, path, &body).await;
        assert_eq!(retry.headers()["idempotent-replayed"], "true", "{path}");
        assert_eq!(expect(retry, status).await, expect(first, status).await);
    }
    let other_lifetime = post(&server, "/v1/counters/a/increment?ttl=5", &json!({"by": 2})).await;
    expect(other_lifetime, 409).await;
}

#[tokio::test]
async fn the_key_of_a_batch_is_refused_for_any_other_batch() {
    let server = TestNode::start_api().await;
    let batch = async |names: &[&str]| {
        let writes: Vec<Value> = names.iter().copied().map(count).collect();
        post(&server, "/v1/batch", &json!({ "writes": writes })).await
    };
    expect(batch(&["a", "b"]).await, 200).await;
    let before = counters(&server).await;
    for other in [&["b", "a"][..], &["a"], &["a", "b", "a"], &["c"]] {
        expect(batch(other).await, 409).await;
    }
    assert_eq!(counters(&server).await, before);
}

#[tokio::test]
async fn a_batch_refuses_its_key_and_names_the_write_that_a_retry_would_make_again() {
    let server = TestNode::start_api().await;
    for write in [
        json!({"collection": "counters", "op": "reset", "key": "a"}),
        json!({"collection": "kv", "op": "increment", "key": "a"}),
        json!({"collection": "kv", "op": "put", "key": "a", "text": "b"}),
        json!({"collection": "maps", "op": "increment", "key": "a", "field": "b"}),
        json!({"collection": "sets", "op": "patch", "key": "a", "patch": {"remove": ["b"]}}),
    ] {
        let body = json!({"writes": [count("a"), write]});
        let problem = expect(post(&server, "/v1/batch", &body).await, 422).await;
        assert!(
            problem["detail"].to_string().contains("writes[1]"),
            "{problem}"
        );
    }
    assert_eq!(counters(&server).await, json!([]));
}

#[tokio::test]
async fn of_two_decrements_with_the_same_tag_only_the_first_and_its_retry_succeed() {
    let server = TestNode::start_api().await;
    let filled = send(server.request("POST", "/v1/counters/stock/increment")).await;
    for (key, status) in [("first", 200), ("second", 412), ("first", 200)] {
        let request = server.request("POST", "/v1/counters/stock/increment");
        let request = request.json(&json!({"by": -1}));
        let request = request.header("If-Match", &filled.headers()["etag"]);
        expect(send(request.header("Idempotency-Key", key)).await, status).await;
    }
    assert_eq!(counters(&server).await[0]["value"], 0);
}

#[tokio::test]
async fn no_key_of_a_client_is_that_of_a_write_in_a_batch() {
    let server = TestNode::start_api().await;
    expect(
        post(&server, "/v1/batch", &json!({"writes": [count("a")]})).await,
        200,
    )
    .await;
    let request = server.request("POST", "/v1/counters/a/increment");
    expect(send(request.header("Idempotency-Key", "key#0")).await, 200).await;
    assert_eq!(counters(&server).await[0]["value"], 2);
}
