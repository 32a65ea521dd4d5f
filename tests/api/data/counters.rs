use grapevine_crdt::raw::{Dot, Entity, PnCounterView, ReplicaId, Seq, Timestamp};
use grapevine_model::{Collection, EntityId};
use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{NO_CONTENT, etag, expect, expect_problem, send},
    wait::eventually,
};

async fn count(server: &TestNode, path: &str, body: &Value) -> Value {
    expect(server.json("POST", path, body).await, 200).await
}

#[tokio::test]
async fn counters_count_both_ways_from_nothing() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/visits";
    let untouched = expect(server.get(at).await, 200).await;
    assert_eq!(untouched, json!({"key": "visits", "value": 0}));
    let one = send(server.request("POST", "/v1/counters/visits/increment")).await;
    assert_eq!(expect(one, 200).await["value"], 1);
    let more = count(&server, "/v1/counters/visits/increment", &json!({"by": 41})).await;
    assert_eq!(more, json!({"key": "visits", "value": 42}));
    let less = count(
        &server,
        "/v1/counters/visits/increment",
        &json!({"by": -50}),
    )
    .await;
    assert_eq!(less["value"], -8);
    assert_eq!(expect(server.get(at).await, 200).await["value"], -8);
    let reset = send(server.request("POST", "/v1/counters/visits/reset")).await;
    assert_eq!(expect(reset, 200).await["value"], 0);
    let on = count(&server, "/v1/counters/visits/increment", &json!({})).await;
    assert_eq!(on["value"], 1);
}

#[tokio::test]
async fn a_deleted_counter_is_hidden_until_it_is_counted_again() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/a%2Fb";
    assert_eq!(server.delete(at).await.status(), NO_CONTENT);
    count(&server, "/v1/counters/a%2Fb/increment", &json!({"by": 5})).await;
    let listed = expect(server.get("/v1/counters").await, 200).await;
    assert_eq!(listed["items"], json!([{"key": "a/b", "value": 5}]));
    assert_eq!(server.delete(at).await.status(), NO_CONTENT);
    let listed = expect(server.get("/v1/counters").await, 200).await;
    assert_eq!(listed["items"], json!([]));
    assert_eq!(expect(server.get(at).await, 200).await["value"], 0);
    let on = count(&server, "/v1/counters/a%2Fb/increment", &json!({"by": 2})).await;
    assert_eq!(on, json!({"key": "a/b", "value": 2}));
}

#[tokio::test]
async fn invalid_counts_are_refused() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/visits/increment";
    for by in [
        json!(-1e19),
        json!(1.5),
        json!("3"),
        Value::Null,
        json!(18_446_744_073_709_551_616.0),
    ] {
        let response = server.json("POST", at, &json!({ "by": by })).await;
        expect_problem(response, 422, Some("by")).await;
    }
    let unknown = server.json("POST", at, &json!({"amount": 3})).await;
    expect_problem(unknown, 422, Some("amount")).await;
    expect_problem(
        server.json("POST", at, &json!([3])).await,
        422,
        Some("body"),
    )
    .await;
    let reset = server.request("POST", "/v1/counters/visits/reset");
    let keyed = reset.header("idempotency-key", "k");
    expect_problem(send(keyed).await, 422, Some("Idempotency-Key")).await;
    assert_eq!(
        expect(server.get("/v1/counters/visits").await, 200).await["value"],
        0
    );
    let long = format!("/v1/counters/{}", "x".repeat(1_025));
    expect_problem(server.get(&long).await, 400, Some("key")).await;
}

#[tokio::test]
async fn an_overflow_is_refused_and_changes_nothing() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/big/increment";
    let max = json!({"by": u64::MAX});
    assert_eq!(count(&server, at, &max).await["value"], u64::MAX);
    expect_problem(
        server.json("POST", at, &json!({"by": 1})).await,
        409,
        Some("by"),
    )
    .await;
    assert_eq!(
        expect(server.get("/v1/counters/big").await, 200).await["value"],
        u64::MAX
    );
    // Each direction has a slot of 64 bits, so the value can need more than 64.
    let down = "/v1/counters/low/increment";
    count(&server, down, &json!({"by": i64::MIN})).await;
    let least = server.json("POST", down, &json!({"by": -i64::MAX})).await;
    let text = least.text().await.expect("text");
    assert_eq!(text, "{\"key\":\"low\",\"value\":-18446744073709551615}");
}

#[tokio::test]
async fn a_reset_can_be_conditional() {
    let server = TestNode::start_api().await;
    let read = server.get("/v1/counters/c").await;
    let stale = etag(&read);
    count(&server, "/v1/counters/c/increment", &json!({"by": 3})).await;
    let reset = server
        .request("POST", "/v1/counters/c/reset")
        .header("if-match", &stale);
    expect_problem(send(reset).await, 412, Some("If-Match")).await;
    let fresh = etag(&server.get("/v1/counters/c").await);
    let same = send(
        server
            .request("GET", "/v1/counters/c")
            .header("if-none-match", &fresh),
    )
    .await;
    assert_eq!(same.status().as_u16(), 304);
    let reset = server
        .request("POST", "/v1/counters/c/reset")
        .header("if-match", &fresh);
    assert_eq!(expect(send(reset).await, 200).await["value"], 0);
}

async fn keyed(server: &TestNode, path: &str, key: &str, body: &Value) -> reqwest::Response {
    let request = server.request("POST", path).header("idempotency-key", key);
    send(request.json(body)).await
}

#[tokio::test]
async fn a_count_that_is_retried_with_its_key_counts_once() {
    let server = TestNode::start_api().await;
    let path = "/v1/counters/k/increment";
    let down = json!({"by": -1});
    let five = json!({"by": 5});
    for _ in 0..3 {
        let counter = expect(keyed(&server, path, "first", &five).await, 200).await;
        assert_eq!(counter, json!({"key": "k", "value": 5}));
    }
    for _ in 0..2 {
        let counter = expect(keyed(&server, path, "second", &down).await, 200).await;
        assert_eq!(counter["value"], 4);
    }
    for body in [json!({"by": 6}), json!({}), json!({"by": -5})] {
        let refused = keyed(&server, path, "first", &body).await;
        let problem = expect_problem(refused, 409, Some("Idempotency-Key")).await;
        assert_eq!(
            problem["detail"],
            "this key was used for another count or batch; use a new key"
        );
    }
    // Each counter has its own keys.
    let other = keyed(
        &server,
        "/v1/counters/l/increment",
        "first",
        &json!({"by": 6}),
    )
    .await;
    assert_eq!(expect(other, 200).await["value"], 6);
    // After a reset a retry counts nothing, and after a deletion it does not bring the counter
    // back.
    count(&server, "/v1/counters/k/reset", &json!({})).await;
    let retry = keyed(&server, path, "first", &five).await;
    assert_eq!(expect(retry, 200).await["value"], 5, "the first result");
    assert_eq!(
        expect(server.get("/v1/counters/k").await, 200).await["value"],
        0
    );
    assert_eq!(server.delete("/v1/counters/k").await.status(), NO_CONTENT);
    let retry = keyed(&server, path, "first", &five).await;
    assert_eq!(expect(retry, 200).await["value"], 5);
    let listed = expect(server.get("/v1/counters?prefix=k").await, 200).await;
    assert_eq!(listed["items"], json!([]));
}

#[tokio::test]
async fn a_counter_keeps_its_lifetime_until_a_request_changes_it() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/day";
    let nothing = json!({});
    let patch = async |query| send(server.request("PATCH", &format!("{at}{query}"))).await;
    expect_problem(patch("?ttl=5").await, 404, None).await;
    let first = count(&server, "/v1/counters/day/increment?ttl=900", &nothing).await;
    assert!(first["expires_at"].is_string());
    for (operation, body) in [("reset", json!({})), ("increment", json!({"by": -1}))] {
        let later = count(&server, &format!("{at}/{operation}"), &body).await;
        assert_eq!(later["expires_at"], first["expires_at"]);
    }
    assert_eq!(
        expect(patch("?ttl=none").await, 200).await,
        json!({"key": "day", "value": -1})
    );
    expect_problem(patch("?ttl=0").await, 422, Some("ttl")).await;
    expect(patch("?ttl=1").await, 200).await;
    eventually("the counter expires", async || {
        let listed = expect(server.get("/v1/counters").await, 200).await;
        (listed["items"] == json!([])).then_some(())
    })
    .await;
    let again = count(&server, "/v1/counters/day/increment", &nothing).await;
    assert_eq!(again, json!({"key": "day", "value": 1}));
}

async fn report_count(server: &TestNode, writer: &str, value: u64) -> Value {
    let at = format!("/v1/counters/t/tallies/{writer}");
    expect(
        server.json("PUT", &at, &json!({ "value": value })).await,
        200,
    )
    .await
}

#[tokio::test]
async fn an_external_count_only_rises_and_is_kept_by_a_reset() {
    let server = TestNode::start_api().await;
    let first = report_count(&server, "kiosk", 7).await;
    assert_eq!(first, json!({"writer": "kiosk", "value": 7, "counted": 7}));
    // The same count again, and a late one, change nothing.
    assert_eq!(report_count(&server, "kiosk", 7).await, first);
    assert_eq!(report_count(&server, "kiosk", 3).await, first);
    report_count(&server, "a%2Fb", 0).await;
    report_count(&server, "phone", 2).await;
    let listed = expect(server.get("/v1/counters/t/tallies").await, 200).await;
    let writers: Vec<&Value> = listed["items"]
        .as_array()
        .expect("items")
        .iter()
        .map(|item| &item["writer"])
        .collect();
    assert_eq!(writers, ["a/b", "kiosk", "phone"]);
    assert_eq!(listed["next"], Value::Null);
    let counter = expect(server.get("/v1/counters/t").await, 200).await;
    assert_eq!(counter["value"], 9);
    count(&server, "/v1/counters/t/reset", &json!({})).await;
    let kiosk = expect(server.get("/v1/counters/t/tallies/kiosk").await, 200).await;
    assert_eq!(kiosk, json!({"writer": "kiosk", "value": 7, "counted": 0}));
    let more = report_count(&server, "kiosk", 10).await;
    assert_eq!(more, json!({"writer": "kiosk", "value": 10, "counted": 3}));
    assert_eq!(
        expect(server.get("/v1/counters/t").await, 200).await["value"],
        3
    );
    let max = json!({"value": u64::MAX});
    let beyond = server
        .json("PUT", "/v1/counters/t/tallies/more", &max)
        .await;
    expect_problem(beyond, 409, Some("value")).await;
}

#[tokio::test]
async fn external_counts_are_listed_in_pages() {
    let server = TestNode::start_api().await;
    for number in 0..5 {
        report_count(&server, &format!("w{number}"), number).await;
    }
    let mut path = "/v1/counters/t/tallies?limit=2".to_owned();
    let mut seen = Vec::new();
    loop {
        let page = expect(server.get(&path).await, 200).await;
        let items = page["items"].as_array().expect("items").clone();
        assert!(items.len() <= 2);
        seen.extend(items.into_iter().map(|item| item["value"].clone()));
        let Some(next) = page["next"].as_str() else {
            break;
        };
        path = format!("/v1/counters/t/tallies?limit=2&cursor={next}");
    }
    assert_eq!(seen, [0, 1, 2, 3, 4]);
    expect_problem(
        server.get("/v1/counters/t/tallies?cursor=00").await,
        400,
        Some("cursor"),
    )
    .await;
}

#[tokio::test]
async fn invalid_external_counts_are_refused() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/t/tallies/kiosk";
    for value in [json!(-1), json!(1.5), json!("3"), Value::Null] {
        let refused = server.json("PUT", at, &json!({ "value": value })).await;
        expect_problem(refused, 422, Some("value")).await;
    }
    expect_problem(server.json("PUT", at, &json!({})).await, 422, Some("value")).await;
    let unknown = server.json("PUT", at, &json!({"value": 1, "by": 1})).await;
    expect_problem(unknown, 422, Some("by")).await;
    expect_problem(server.get(at).await, 404, None).await;
    let long = format!("/v1/counters/t/tallies/{}", "x".repeat(129));
    let refused = server.json("PUT", &long, &json!({"value": 1})).await;
    expect_problem(refused, 400, Some("writer")).await;
    report_count(&server, "kiosk", 1).await;
    let stale = etag(&server.get(at).await);
    report_count(&server, "kiosk", 2).await;
    let guarded = server
        .request("PUT", at)
        .header("if-match", &stale)
        .json(&json!({"value": 3}));
    expect_problem(send(guarded).await, 412, Some("If-Match")).await;
}

/// Two nodes that count during a partition may together exceed what either would accept.
#[tokio::test]
async fn a_sum_beyond_its_range_is_shown_exactly_and_can_only_move_back() {
    let server = TestNode::start_api().await;
    for replica in [1, 2] {
        let id = EntityId::new(Collection::Counters, "sum").expect("a valid key");
        let dot = Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(1));
        let empty = Entity::default();
        let cells = PnCounterView::new(&empty, 0).add(u64::MAX.into(), None, dot, Timestamp::ZERO);
        let cells = cells.expect("an empty slot has room");
        server.arrives(id, cells, Timestamp::default()).await;
    }
    let text = server
        .get("/v1/counters/sum")
        .await
        .text()
        .await
        .expect("text");
    assert_eq!(text, "{\"key\":\"sum\",\"value\":36893488147419103230}");
    let listed = server.get("/v1/counters").await.text().await.expect("text");
    assert!(listed.contains("36893488147419103230"), "{listed}");
    let up = server
        .json("POST", "/v1/counters/sum/increment", &json!({}))
        .await;
    let problem = expect_problem(up, 409, Some("by")).await;
    assert!(
        problem["detail"]
            .as_str()
            .expect("text")
            .starts_with("overflow")
    );
    let down = server
        .json("POST", "/v1/counters/sum/increment", &json!({"by": -30}))
        .await;
    let text = down.text().await.expect("text");
    assert_eq!(text, "{\"key\":\"sum\",\"value\":36893488147419103200}");
}

#[tokio::test]
async fn a_read_can_wait_until_a_counter_reaches_a_value() {
    let server = TestNode::start_api().await;
    let at = "/v1/counters/visits";
    let there = server.get("/v1/counters/visits?at-least=0&wait=10s").await;
    assert_eq!(expect(there, 200).await["value"], 0);
    let waiting = server.request("GET", "/v1/counters/visits?at-least=3&wait=60s");
    let waiting = tokio::spawn(send(waiting));
    for _ in 0..3 {
        assert!(!waiting.is_finished());
        count(&server, "/v1/counters/visits/increment", &json!({})).await;
    }
    let reached = waiting.await.expect("the task does not panic");
    assert!(reached.headers().contains_key("etag"));
    assert_eq!(
        expect(reached, 200).await,
        json!({"key": "visits", "value": 3})
    );
    let late = server.get("/v1/counters/visits?at-least=4&wait=1ms").await;
    let problem = expect_problem(late, 409, Some("at-least")).await;
    assert_eq!(problem["value"], 3);
    expect_problem(
        server.get("/v1/counters/visits?at-least=4").await,
        409,
        Some("at-least"),
    )
    .await;
    for (query, field) in [
        ("at-least=x", "at-least"),
        ("at-least=1&wait=61s", "wait"),
        ("wait=1s", "wait"),
    ] {
        let refused = server.get(&format!("{at}?{query}")).await;
        expect_problem(refused, 400, Some(field)).await;
    }
    let listed = expect(server.get("/v1/counters?prefix=vis").await, 200).await;
    assert_eq!(listed["items"].as_array().expect("items").len(), 1);
}

#[tokio::test]
async fn concurrent_counts_share_writes_and_each_gets_its_own_value_and_a_session_token() {
    let server = TestNode::start_api().await;
    let counts = (0..200).map(|_| send(server.request("POST", "/v1/counters/hot/increment")));
    let mut seqs = std::collections::BTreeMap::new();
    for response in futures_util::future::join_all(counts).await {
        let token = response.headers()["grapevine-token"]
            .to_str()
            .expect("ASCII");
        let token = grapevine_model::SessionToken::from_text(token).expect("a session token");
        let (_, dot) = token.writes().next().expect("the token names a write");
        let value = expect(response, 200).await["value"]
            .as_u64()
            .expect("a number");
        seqs.insert(value, dot.seq.get());
    }
    assert!(seqs.keys().copied().eq(1..=200));
    assert!(seqs.values().is_sorted() && seqs[&1] < seqs[&2]);
    assert!(seqs[&200] < 200, "no two counts shared a write");
    assert_eq!(
        expect(server.get("/v1/counters/hot").await, 200).await["value"],
        200
    );
}
