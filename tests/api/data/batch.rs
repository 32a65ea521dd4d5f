//! Many writes in one request: they share one commit, and each succeeds or fails alone.

use serde_json::{Value, json};

use crate::support::{
    nodes::{MAX_BODY_BYTES, TestNode},
    responses::{expect, expect_problem, send},
};

async fn batch(server: &TestNode, writes: &Value) -> Vec<Value> {
    let response = server
        .json("POST", "/v1/batch", &json!({ "writes": writes }))
        .await;
    let response = expect(response, 200).await;
    response["results"].as_array().expect("results").clone()
}

fn statuses(results: &[Value]) -> Vec<u64> {
    let statuses = results.iter().map(|result| result["status"].as_u64());
    statuses.map(|status| status.expect("a status")).collect()
}

#[tokio::test]
async fn writes_of_every_kind_share_one_commit_and_see_those_before_them() {
    let server = TestNode::start_api().await;
    // A node makes its first checkpoint when it starts, or when a client asks for a position.
    expect(server.get("/v1/changes").await, 200).await;
    let commits = server.store().stats().commits;
    let results = batch(
        &server,
        &json!([
            {"collection": "contacts", "op": "create", "contact": {"name": "Grace"}},
            {"collection": "contacts", "op": "put", "key": "ada", "contact": {"name": "Ada"}},
            {"collection": "contacts", "op": "patch", "key": "ada", "patch": {"title": "Countess"}},
            {"collection": "contacts", "op": "patch", "key": "nobody", "patch": {"title": "Cook"}},
            {"collection": "counters", "op": "increment", "key": "visits", "by": 3},
            {"collection": "counters", "op": "increment", "key": "visits", "by": -1},
            {"collection": "kv", "op": "put", "key": "a", "text": "hi", "content_type": "text/plain", "ttl": 60},
            {"collection": "kv", "op": "put", "key": "a", "base64": "aG8=", "if_none_match": "*"},
            {"collection": "kv", "op": "delete", "key": "a"},
            {"collection": "topics", "op": "post", "key": "news", "message": {"author": "ada", "body": "hi"}},
            {"collection": "counters", "op": "delete", "key": "untouched"},
            {"collection": "counters", "op": "reset", "key": "visits"},
            {"collection": "kv", "op": "increment", "key": "stock", "by": 3},
            {"collection": "kv", "op": "increment", "key": "stock", "by": -1},
            {"collection": "maps", "op": "put", "key": "ada", "fields": {"theme": "dark"}, "ttl": 60},
            {"collection": "maps", "op": "patch", "key": "ada", "patch": {"theme": "light"}},
            {"collection": "maps", "op": "increment", "key": "ada", "field": "visits", "by": 2},
            {"collection": "maps", "op": "delete", "key": "ada"},
            {"collection": "sets", "op": "put", "key": "online", "members": ["ada", "bob"]},
            {"collection": "sets", "op": "patch", "key": "online", "patch": {"remove": ["bob"]}},
            {"collection": "sets", "op": "delete", "key": "online"},
            {"collection": "contacts", "op": "delete", "key": "nobody"},
            {"collection": "kv", "op": "patch", "key": "stock", "ttl": "5m"},
            {"collection": "counters", "op": "patch", "key": "visits", "ttl": "none"},
        ]),
    )
    .await;
    assert_eq!(
        statuses(&results),
        [
            201, 201, 200, 404, 200, 200, 204, 412, 204, 201, 204, 200, 200, 200, 201, 200, 200,
            204, 201, 200, 204, 204, 204, 200
        ]
    );
    assert_eq!(server.store().stats().commits, commits + 1);
    assert_eq!(results[2]["value"]["title"], "Countess");
    assert_eq!(
        results[3]["problem"]["type"],
        "urn:problem-type:grapevine:not-found"
    );
    assert_eq!(results[5]["value"], json!({"key": "visits", "value": 2}));
    assert_eq!(results[13]["value"], json!({"key": "stock", "value": 2}));
    assert_eq!(results[15]["value"], json!({"theme": "light"}));
    assert_eq!(
        results[16]["value"],
        json!({"key": "ada", "field": "visits", "value": 2})
    );
    assert_eq!(
        results[19]["value"],
        json!({"key": "online", "size": 1, "changed": 1})
    );
    assert!(results[6]["etag"].is_string());
    assert_eq!(results[7]["problem"]["field"], "If-None-Match");
    let ada = expect(server.get("/v1/contacts/ada").await, 200).await;
    assert_eq!(ada, results[2]["value"]);
    expect_problem(server.get("/v1/kv/a").await, 404, None).await;
    let messages = expect(server.get("/v1/topics/news/messages").await, 200).await;
    assert_eq!(messages["items"][0], results[9]["value"]);
}

#[tokio::test]
async fn a_batch_that_is_retried_counts_once() {
    let server = TestNode::start_api().await;
    let writes = json!({"writes": [
        {"collection": "contacts", "op": "create", "contact": {"name": "Grace"}},
        {"collection": "counters", "op": "increment", "key": "visits"},
        {"collection": "counters", "op": "increment", "key": "visits"},
        {"collection": "topics", "op": "post", "key": "news", "message": {"author": "a", "body": "b"}},
        {"collection": "topics", "op": "post", "key": "news", "message": {"author": "a", "body": "b"}},
    ]});
    let send_it = async || {
        let request = server
            .request("POST", "/v1/batch")
            .header("Idempotency-Key", "k");
        expect(send(request.json(&writes)).await, 200).await
    };
    let first = send_it().await;
    let again = send_it().await;
    assert_eq!(
        first["results"][0]["value"]["id"],
        again["results"][0]["value"]["id"]
    );
    assert_eq!(first["results"][3], again["results"][3]);
    let visits = expect(server.get("/v1/counters/visits").await, 200).await;
    assert_eq!(visits["value"], 2);
    let messages = expect(server.get("/v1/topics/news/messages").await, 200).await;
    assert_eq!(messages["items"].as_array().expect("items").len(), 2);
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn each_count_of_a_repeated_batch_returns_its_first_result() {
    let server = TestNode::start_api().await;
    let count = json!({"collection": "counters", "op": "increment", "key": "visits"});
    let writes = json!({ "writes": vec![count; 1_000] });
    for number in 1_u64..=4 {
        // The last batch is sent twice.
        let key = format!("batch {}", number.min(3));
        let request = server.request("POST", "/v1/batch");
        let request = request.header("idempotency-key", key).json(&writes);
        let response = expect(send(request).await, 200).await;
        let results = response["results"].as_array().expect("results");
        assert_eq!(results.len(), 1_000);
        for (value, result) in (1_000 * number.min(3) - 999..).zip(results) {
            assert_eq!(result["value"], json!({"key": "visits", "value": value}));
        }
    }
}

#[tokio::test]
async fn a_write_that_does_not_match_the_schema_refuses_the_whole_batch() {
    let server = TestNode::start_api().await;
    let good = json!({"collection": "kv", "op": "put", "key": "good", "text": "x"});
    let with = |name: &str, value: Value| {
        let mut write = good.clone();
        write[name] = value;
        write
    };
    for (write, field) in [
        (json!(7), ""),
        (json!({"op": "put"}), ".collection"),
        (json!({"collection": "kv"}), ".op"),
        (with("collection", json!("member_list")), ".collection"),
        (with("x", json!(1)), ".x"),
        (with("key", json!(7)), ".key"),
        (with("key", Value::Null), ".key"),
        (with("by", json!(1.5)), ".by"),
        (with("patch", json!([])), ".patch"),
        (with("message", json!({"author": "a"})), ".message.body"),
        (
            with("message", json!({"author": "", "body": "b"})),
            ".message",
        ),
    ] {
        let body = json!({"writes": [good, write]});
        let refused = server.json("POST", "/v1/batch", &body).await;
        expect_problem(refused, 422, Some(&format!("writes[1]{field}"))).await;
    }
    expect_problem(server.get("/v1/kv/good").await, 404, None).await;
}

#[tokio::test]
async fn invalid_writes_are_named_and_do_not_stop_the_others() {
    let server = TestNode::start_api().await;
    let bad = [
        (json!({"collection": "kv", "op": "burn", "key": "a"}), "op"),
        (json!({"collection": "kv", "op": "put", "key": "a"}), "text"),
        (
            json!({"collection": "kv", "op": "put", "key": "", "text": "x"}),
            "key",
        ),
        (
            json!({"collection": "kv", "op": "put", "key": "a", "base64": "?"}),
            "base64",
        ),
        (
            json!({"collection": "kv", "op": "put", "key": "a", "text": "x", "ttl": 0}),
            "ttl",
        ),
        (
            json!({"collection": "kv", "op": "put", "key": "a", "text": "x", "if_match": "x"}),
            "if-match",
        ),
        (
            json!({"collection": "contacts", "op": "create", "contact": {}}),
            "name",
        ),
        (
            json!({"collection": "contacts", "op": "put", "key": "a"}),
            "contact",
        ),
        (
            json!({"collection": "topics", "op": "post", "key": "a/b", "message": {"author": "a", "body": "b"}}),
            "key",
        ),
    ];
    let mut writes: Vec<Value> = bad.iter().map(|(write, _)| write.clone()).collect();
    writes.push(json!({"collection": "kv", "op": "put", "key": "good", "text": "x"}));
    let results = batch(&server, &json!(writes)).await;
    for ((write, field), result) in bad.iter().zip(&results) {
        let status = result["status"].as_u64().expect("a status");
        assert!((400..500).contains(&status), "{write}: {result}");
        assert_eq!(result["problem"]["field"], *field, "{write}: {result}");
    }
    assert_eq!(results.last().expect("the last")["status"], 204);
    assert_eq!(server.get("/v1/kv/good").await.status().as_u16(), 200);
    for (writes, status, field) in [
        (json!({}), 422, "writes"),
        (json!({"writes": []}), 422, "writes"),
        (json!({"writes": vec![json!({}); 1_001]}), 422, "writes"),
        (json!({"writes": [], "x": 1}), 422, "x"),
        (json!({"writes": ["x".repeat(MAX_BODY_BYTES)]}), 413, "body"),
    ] {
        let refused = server.json("POST", "/v1/batch", &writes).await;
        expect_problem(refused, status, Some(field)).await;
    }
    let thousand: Vec<Value> = (0..1_000)
        .map(|number| json!({"collection": "kv", "op": "put", "key": number.to_string(), "text": "x"}))
        .collect();
    let results = batch(&server, &json!(thousand)).await;
    assert!(statuses(&results).iter().all(|status| *status == 204));
}

#[tokio::test]
async fn the_session_token_of_a_batch_covers_all_its_writes() {
    let server = TestNode::start_api().await;
    let writes: Vec<Value> = (0..50)
        .map(|number| json!({"collection": "kv", "op": "put", "key": number.to_string(), "text": "x"}))
        .collect();
    let response = server
        .json("POST", "/v1/batch", &json!({ "writes": writes }))
        .await;
    let token = response.headers()["grapevine-token"].clone();
    let other = TestNode::start_api().await;
    let read = other
        .request("GET", "/v1/kv/49")
        .header("Grapevine-Token", token);
    expect_problem(send(read).await, 503, Some("Grapevine-Token")).await;
}

#[tokio::test]
async fn the_response_to_a_small_batch_has_a_bounded_size() {
    let server = TestNode::start_api().await;
    let note = "x".repeat(60_000);
    let contact = json!({"name": "Ada", "note": note});
    expect(server.json("PUT", "/v1/contacts/ada", &contact).await, 201).await;
    let patch = json!({"collection": "contacts", "op": "patch", "key": "ada", "patch": {}});
    let results = batch(&server, &json!(vec![patch; 400])).await;
    let statuses = statuses(&results);
    let done = statuses.iter().take_while(|status| **status == 200).count();
    assert!((130..150).contains(&done), "{done}");
    assert!(statuses[done..].iter().all(|status| *status == 413));
}

#[tokio::test]
async fn the_response_to_small_offline_edits_has_a_bounded_size() {
    let server = TestNode::start_api().await;
    let contact = json!({ "name": "Ada", "note": "n".repeat(60_000) });
    for id in 0..20 {
        let put = server
            .json("PUT", &format!("/v1/contacts/{id}"), &contact)
            .await;
        assert_eq!(put.status(), 201);
    }
    // Each edit was made before that, by a client that had not read the contact.
    let edits: Vec<Value> = (0..200_u128)
        .map(|number| {
            json!({
                "id": uuid::Uuid::from_u128(number).to_string(), "at": -3_600_000, "collection": "contacts",
                "key": (number % 20).to_string(), "op": "patch",
                "patch": { "note": number.to_string() },
            })
        })
        .collect();
    let body = json!({ "now": 0, "edits": edits });
    let response = send(server.request("POST", "/v1/merge").json(&body)).await;
    assert_eq!(response.status(), 200);
    let text = response.text().await.expect("the response is complete");
    assert!(text.len() < 9 * 1_024 * 1_024, "{} bytes", text.len());
    let results: Value = serde_json::from_str(&text).expect("the text is JSON");
    let results = results["results"].as_array().expect("a list");
    assert_eq!(results.len(), 200);
    for result in results {
        assert_eq!(result["status"], "applied");
        let tells = result["later"][0]["field"] == "note";
        assert_ne!(tells, result["leaves_out_later"] == true, "{result}");
    }
    assert_eq!(results[0]["later"][0]["field"], "note");
    assert_eq!(results[199]["leaves_out_later"], true);
}

#[tokio::test]
async fn a_batch_that_reads_too_much_is_stopped() {
    let server = TestNode::start_api()
        .limits(|limits| limits.max_body_bytes = 9 << 20)
        .await;
    let large = server
        .request("PUT", "/v1/kv/large")
        .body(vec![b'x'; 7 << 20]);
    assert_eq!(send(large).await.status().as_u16(), 204);
    let delete = json!({"collection": "kv", "op": "delete", "key": "large", "if_match": "\"x\""});
    let results = batch(&server, &json!(vec![delete; 50])).await;
    let statuses = statuses(&results);
    assert_eq!(statuses[0], 412);
    assert_eq!(statuses[49], 413, "{results:?}");
}

#[tokio::test]
async fn a_large_batch_of_new_contacts_sees_its_own_writes_and_is_found_at_once() {
    let server = TestNode::start_api().await;
    let put = |key: &str, name: &str| json!({"collection": "contacts", "op": "put", "key": key, "contact": {"name": name}});
    let mut writes = vec![
        put("ada", "Refused"),
        put("ada", "Byron"),
        put("ada", "Lovelace"),
    ];
    writes[0]["if_match"] = json!("*");
    writes.extend((0..130).map(|index| put(&format!("c{index}"), "Clerk")));
    writes.push(put("grace", "Hopper"));
    let results = batch(&server, &json!(writes)).await;
    assert_eq!(statuses(&results[..3]), [412, 201, 200]);
    let grace = expect(server.get("/v1/contacts/grace").await, 200).await;
    assert_eq!(grace, results[133]["value"]);
    for (word, count) in [("refused", 0), ("byron", 0), ("lovelace", 1), ("hopper", 1)] {
        let page = expect(server.get(&format!("/v1/contacts?q={word}")).await, 200).await;
        assert_eq!(
            page["items"].as_array().expect("items").len(),
            count,
            "{word}"
        );
    }
}

/// Sends offline edits of contacts, and returns their statuses.
async fn merge(server: &TestNode, mut edits: Vec<Value>) -> Vec<Value> {
    let now = humantime::format_rfc3339_millis(std::time::SystemTime::now()).to_string();
    for edit in &mut edits {
        edit["id"] = json!(uuid::Uuid::now_v7());
        edit["at"] = json!(now);
        edit["collection"] = json!("contacts");
    }
    let body = json!({"now": now, "edits": edits});
    let response = expect(server.json("POST", "/v1/merge", &body).await, 200).await;
    let results = response["results"].as_array().expect("results").iter();
    results.map(|result| result["status"].clone()).collect()
}

#[tokio::test]
async fn many_offline_edits_see_each_other_and_those_of_concurrent_requests() {
    let server = TestNode::start_api().await;
    let create = |key: &str, name: &str| {
        let contact = json!({"name": name, "phones": [{"number": "+44 20 7946 0000"}]});
        json!({"op": "create", "key": key, "contact": contact})
    };
    let mut edits = vec![create("ada", "Lovelace"), create("ada", "Refused")];
    edits.extend((0..16).map(|index| create(&format!("c{index}"), "Clerk")));
    edits[2]["contact"]["groups"] = json!(["navy"]);
    assert_eq!(merge(&server, edits).await[..2], ["applied", "rejected"]);

    let patches = |field: &str| -> Vec<Value> {
        (0..16)
            .map(|index| {
                let patch = json!({field: format!("text {index}")});
                json!({"op": "patch", "key": format!("c{}", index / 2), "patch": patch})
            })
            .collect()
    };
    let (notes, titles) = tokio::join!(
        merge(&server, patches("note")),
        merge(&server, patches("title"))
    );
    assert_eq!([notes, titles].concat(), ["applied"; 32]);
    let contact = expect(server.get("/v1/contacts/c0").await, 200).await;
    assert_eq!(contact["note"], "text 1");
    assert_eq!(contact["title"], "text 1");
    for (path, count) in [
        ("/c0/history", 4),
        ("?q=lovelace", 1),
        ("?q=refused", 0),
        ("?group=navy", 1),
    ] {
        let page = expect(server.get(&format!("/v1/contacts{path}")).await, 200).await;
        let items = page["items"].as_array().expect("items");
        assert_eq!(items.len(), count, "{path}");
    }
}
