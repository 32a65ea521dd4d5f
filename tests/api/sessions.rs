use std::{sync::atomic::Ordering, time::Instant};

use grapevine_crdt::raw::{Dot, ReplicaId, Seq};
use grapevine_model::{Collection, EntityId, Moment, Origin, PartitionId, SessionToken};
use reqwest::Response;
use serde_json::json;

use crate::support::{
    nodes::{TOKEN_WAIT, TestNode},
    responses::{etag, expect_problem, send},
    shards::is_sharded_run,
};

pub(crate) const HEADER: &str = "grapevine-token";

fn token(response: &Response) -> String {
    let token = response
        .headers()
        .get(HEADER)
        .expect("every write has a token");
    token.to_str().expect("a token is ASCII").to_owned()
}

/// Returns a token that names writes which no node made.
fn token_of_unknown_writes(incarnations: u8, partitions: usize) -> SessionToken {
    let mut token = SessionToken::default();
    for incarnation in 0..incarnations {
        let dot = Dot::new(ReplicaId::from_bytes([incarnation; 16]), Seq::new(1));
        for partition in PartitionId::all().take(partitions) {
            token.insert(partition, dot);
        }
    }
    token
}

/// Returns a token for which every read of [`READS`] must wait. With a layout, a read waits only
/// for its own partitions.
fn token_of_a_missing_write() -> String {
    let mut token = token_of_unknown_writes(1, 1);
    if is_sharded_run() {
        let unknown = Dot::new(ReplicaId::from_bytes([0; 16]), Seq::new(1));
        for key in ["a", "ada", "visits"] {
            let id = EntityId::new(Collection::Kv, key).expect("a valid key");
            token.insert(id.partition(), unknown);
        }
    }
    token.to_text()
}

/// Checks that the node has asked its peers at least so often. Real nodes do not count that.
fn assert_asked_peers(server: &TestNode, times: usize) {
    assert!(is_sharded_run() || server.view.peer_requests.load(Ordering::SeqCst) >= times);
}

const READS: [&str; 10] = [
    "/v1/kv/a",
    "/v1/kv",
    "/v1/contacts/ada",
    "/v1/contacts",
    "/v1/counters/visits",
    "/v1/counters",
    "/v1/counters/visits/tallies",
    "/v1/counters/visits/tallies/kiosk",
    "/v1/conflicts",
    "/v1/contacts/ada/conflicts",
];

#[tokio::test]
async fn every_write_returns_a_session_token_that_its_node_accepts_at_once() {
    let server = TestNode::start_api().await;
    let contact = json!({ "name": "Ada" });
    let writes = [
        send(server.request("PUT", "/v1/kv/a").body("1")).await,
        server.delete("/v1/kv/a").await,
        server.delete("/v1/kv/a").await,
        server.json("POST", "/v1/contacts", &contact).await,
        server.json("PUT", "/v1/contacts/ada", &contact).await,
        server.json("PUT", "/v1/contacts/ada", &contact).await,
        server.json("PATCH", "/v1/contacts/ada", &contact).await,
        server.delete("/v1/contacts/ada").await,
        send(server.request("POST", "/v1/counters/visits/increment")).await,
        send(server.request("PATCH", "/v1/counters/visits?ttl=1h")).await,
        send(server.request("POST", "/v1/counters/visits/reset")).await,
        server.delete("/v1/counters/visits").await,
        server
            .json(
                "PUT",
                "/v1/counters/visits/tallies/kiosk",
                &json!({ "value": 3 }),
            )
            .await,
        send(
            server
                .request("POST", "/v1/contacts/import")
                .header("content-type", "text/vcard")
                .body("BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Ada\r\nEND:VCARD\r\n"),
        )
        .await,
        send(server.request("PUT", "/v1/kv/a").body("1")).await,
        server.json("PUT", "/v1/contacts/ada", &contact).await,
    ];
    for write in writes {
        assert!(write.status().is_success(), "{write:?}");
        for path in READS {
            let read = server.request("GET", path).header(HEADER, token(&write));
            assert_eq!(send(read).await.status().as_u16(), 200, "{path}");
        }
    }
    assert_eq!(server.view.peer_requests.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_read_of_a_write_that_never_arrives_is_refused_after_the_wait() {
    let server = TestNode::start_api().await;
    let behind = token_of_a_missing_write();
    for path in READS {
        for method in ["GET", "HEAD"] {
            let began = Instant::now();
            let read = server.request(method, path).header(HEADER, &behind);
            let read = send(read).await;
            assert_eq!(read.status().as_u16(), 503, "{method} {path}");
            assert!(read.headers().contains_key("retry-after"));
            assert!(began.elapsed() >= TOKEN_WAIT);
        }
    }
    assert_asked_peers(&server, READS.len());
    let read = server.request("GET", "/v1/kv/a").header(HEADER, &behind);
    let problem = expect_problem(send(read).await, 503, Some("Grapevine-Token")).await;
    assert_eq!(problem["type"], "urn:problem-type:grapevine:behind");
}

#[tokio::test]
async fn a_malformed_session_token_is_refused_on_every_path() {
    let server = TestNode::start_api().await;
    let long = "A".repeat(8_001);
    for bad in ["x", "not a token", "AgAA", &long] {
        for (method, path) in [
            ("GET", "/v1/kv/a"),
            ("GET", "/v1/contacts"),
            ("PUT", "/v1/kv/a"),
            ("DELETE", "/v1/contacts/ada"),
            ("POST", "/v1/counters/visits/increment"),
        ] {
            let request = server.request(method, path).header(HEADER, bad);
            expect_problem(send(request).await, 400, Some("Grapevine-Token")).await;
        }
    }
    let twice = server
        .request("GET", "/v1/kv")
        .header(HEADER, token_of_unknown_writes(0, 0).to_text())
        .header(HEADER, token_of_unknown_writes(0, 0).to_text());
    expect_problem(send(twice).await, 400, Some("Grapevine-Token")).await;
}

#[tokio::test]
async fn a_session_token_grows_with_every_write_and_keeps_the_earlier_ones() {
    let server = TestNode::start_api().await;
    let mut elsewhere = token_of_unknown_writes(2, 3);
    let put = server
        .request("PUT", "/v1/kv/a")
        .header(HEADER, elsewhere.to_text());
    let put = send(put.body("1")).await;
    let joined = SessionToken::from_text(&token(&put)).expect("a token");
    let vectors = server.vectors();
    let vector = |partition: PartitionId| &vectors[partition.index()];
    assert_eq!(joined.lacking(vector), 6, "the writes of other nodes");
    let mut own = joined;
    own.forget(vector);
    // With a layout, a token also has the time of its last write.
    if let Some(time) = own.time() {
        elsewhere.observe(time);
    }
    assert_eq!(own, elsewhere);
}

#[tokio::test]
async fn conditional_reads_work_with_a_session_token() {
    let server = TestNode::start_api().await;
    let put = send(server.request("PUT", "/v1/kv/a").body("1")).await;
    let tag = etag(&put);
    let token = token(&put);
    let read = |tag: &str, token: &str| {
        let read = server.request("GET", "/v1/kv/a");
        send(read.header("if-none-match", tag).header(HEADER, token))
    };
    assert_eq!(read(&tag, &token).await.status().as_u16(), 304);
    let behind = token_of_a_missing_write();
    assert_eq!(read(&tag, &behind).await.status().as_u16(), 503);
}

#[tokio::test]
async fn a_session_with_writes_on_many_nodes_has_a_short_token_that_covers_all() {
    let server = TestNode::start_api().await;
    let mut session = None;
    for number in 0..300 {
        let mut put = server.request("PUT", &format!("/v1/kv/{number}")).body("1");
        if let Some(token) = &session {
            put = put.header(HEADER, token);
        }
        let put = token(&send(put).await);
        assert!(put.len() <= 500, "{}", put.len());
        session = Some(put);
    }
    let session =
        SessionToken::from_text(&session.expect("the node has written")).expect("a token");
    assert_eq!(session.moments().count(), 1);
    let read = server.request("GET", "/v1/kv/0");
    let read = send(read.header(HEADER, session.to_text())).await;
    assert_eq!(read.status().as_u16(), 200);
}

fn writes_of_every_kind(server: &TestNode) -> Vec<reqwest::RequestBuilder> {
    let contact = json!({ "name": "Grace" });
    let conflict = "/v1/contacts/ada/conflicts/5f0c";
    vec![
        server.request("PUT", "/v1/contacts/ada").json(&contact),
        server.request("PATCH", "/v1/contacts/ada").json(&contact),
        server.request("DELETE", "/v1/contacts/ada"),
        server
            .request("POST", "/v1/contacts")
            .header("idempotency-key", "k")
            .json(&contact),
        server.request("POST", &format!("{conflict}/choose")),
        server.request("POST", &format!("{conflict}/dismiss")),
        server.request("POST", "/v1/counters/visits/reset"),
        server.request("DELETE", "/v1/counters/visits"),
        server
            .request("PUT", "/v1/counters/visits/tallies/kiosk")
            .header("if-none-match", "*")
            .json(&json!({ "value": 3 })),
        server
            .request("PUT", "/v1/kv/a")
            .header("if-none-match", "*")
            .body("1"),
        server
            .request("DELETE", "/v1/kv/a")
            .header("if-match", "\"other\""),
        server
            .request("POST", "/v1/contacts/import")
            .header("content-type", "text/vcard")
            .body("BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Ada\r\nEND:VCARD\r\n"),
        server.request("POST", "/v1/merge").json(&json!({
            "now": 0,
            "edits": [{
                "id": "01990000-0000-7000-8000-000000000000", "at": 0, "collection": "kv",
                "key": "old", "op": "delete",
            }],
        })),
        server.request("POST", "/v1/kv/number/increment"),
        server.request("PATCH", "/v1/kv/number?ttl=1h"),
        server.request("PUT", "/v1/maps/m").json(&contact),
        server
            .request("PUT", "/v1/sets/s")
            .json(&json!({ "members": ["a"] })),
        server
            .request("PATCH", "/v1/sets/s")
            .json(&json!({ "add": ["b"] })),
        server.request("DELETE", "/v1/sets/s"),
        server
            .request("PATCH", "/v1/topics/t")
            .json(&json!({ "retain_count": 5 })),
        server.request("DELETE", "/v1/topics/t"),
        server
            .request("POST", "/v1/topics/t/messages")
            .json(&json!({ "author": "ada", "body": "hi" })),
        server.request("POST", "/v1/batch").json(&json!({
            "writes": [{ "collection": "kv", "op": "put", "key": "b", "text": "1" }],
        })),
        server.request("PUT", "/v1/kv/b").body("1"),
        server.request("DELETE", "/v1/kv/b"),
        server
            .request("POST", "/v1/contacts")
            .json(&json!({ "name": "Ada" })),
        server.request("POST", "/v1/counters/sold/increment"),
        server
            .request("POST", "/v1/counters/sold/increment")
            .json(&json!({ "by": -1 }))
            .header("idempotency-key", "k"),
        server
            .request("PUT", "/v1/counters/sold/tallies/kiosk")
            .json(&json!({ "value": 3 })),
    ]
}

#[tokio::test]
async fn every_write_is_refused_while_earlier_writes_of_its_session_are_missing() {
    let server = TestNode::start_api().await;
    let contact = json!({ "name": "Ada" });
    server.json("PUT", "/v1/contacts/ada", &contact).await;
    send(server.request("POST", "/v1/counters/visits/increment")).await;
    let before = server.vectors();
    let mut behind = SessionToken::default();
    behind.insert_moment(Moment {
        origin: Origin::from(ReplicaId::from_bytes([1; 16])),
        commit: 1,
    });
    let behind = behind.to_text();
    for write in writes_of_every_kind(&server) {
        let refused = send(write.header(HEADER, &behind)).await;
        assert!(refused.headers().contains_key("retry-after"), "{refused:?}");
        let problem = expect_problem(refused, 503, Some("Grapevine-Token")).await;
        assert_eq!(problem["type"], "urn:problem-type:grapevine:behind");
    }
    assert_eq!(server.vectors(), before);
    assert_asked_peers(&server, 1);
}

#[tokio::test]
async fn a_write_waits_only_for_its_own_partition_and_not_at_all_without_a_token() {
    let server = TestNode::start_api().await;
    let ada = EntityId::new(Collection::Contacts, "ada".to_owned()).expect("an id");
    let mut elsewhere = SessionToken::default();
    let unknown = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
    let others = PartitionId::all().filter(|partition| *partition != ada.partition());
    for partition in others.take(40) {
        elsewhere.insert(partition, unknown);
    }
    let put = server.request("PUT", "/v1/contacts/ada");
    let put = put.header(HEADER, elsewhere.to_text());
    let put = send(put.json(&json!({ "name": "Ada" }))).await;
    assert_eq!(put.status().as_u16(), 201);
    for write in writes_of_every_kind(&server) {
        let done = send(write).await;
        assert_ne!(done.status().as_u16(), 503, "{done:?}");
    }
    assert_eq!(server.view.peer_requests.load(Ordering::SeqCst), 0);
}
