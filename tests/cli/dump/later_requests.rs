//! A loaded cluster responds to further requests as its original does.

use serde_json::{Value, json};

use super::{dump, load};
use crate::support::{
    client::http_client,
    process::{NodeProcess, Start},
    program::{report, text_of},
    responses::send,
};

/// Each line has a method and a path, then headers and a body after `|`.
const BEFORE: &str = r#"
POST /v1/counters/zero/increment
POST /v1/counters/zero/reset
PUT /v1/counters/visits/tallies/kiosk | {"value": 10}
POST /v1/counters/visits/reset
PUT /v1/counters/visits/tallies/kiosk | {"value": 14}
POST /v1/counters/visits/increment | Idempotency-Key: a
PUT /v1/counters/deleted/tallies/kiosk | {"value": 7}
DELETE /v1/counters/deleted
POST /v1/counters/purged/purge
POST /v1/counters/purged/increment | Idempotency-Key: a
POST /v1/topics/news/messages | Idempotency-Key: a | {"author": "ann", "body": "hi"}
PUT /v1/topics/empty | {"retain_count": null, "retain_seconds": null}
POST /v1/contacts | Idempotency-Key: a | {"name": "Ann"}
PUT /dav/contacts/chosen.vcf | UID:bob;FN:Bob
PUT /dav/contacts/crew.vcf | UID:crew;FN:Crew;KIND:group;MEMBER:urn:uuid:bob
POST /v1/leases/job/acquire | {"holder": "ann", "ttl": 60}
PUT /v1/kv/bound | Grapevine-Lease: job | Grapevine-Fencing-Token: 1 | {}
PUT /v1/maps/bound | Grapevine-Lease: job | Grapevine-Fencing-Token: 1 | {"a": 1}
POST /v1/leases/job/release | {"token": 1}
"#;

const AFTER: &str = r#"
GET /v1/counters
PUT /v1/counters/visits/tallies/kiosk | {"value": 15}
PUT /v1/counters/deleted/tallies/kiosk | {"value": 9}
POST /v1/counters/visits/increment | Idempotency-Key: a
POST /v1/counters/purged/increment | Idempotency-Key: a
GET /v1/counters
POST /v1/topics/news/messages | Idempotency-Key: a | {"author": "ann", "body": "hi"}
GET /v1/topics/news/messages
GET /v1/topics
POST /v1/contacts | Idempotency-Key: a | {"name": "Ann"}
PUT /dav/contacts/crew.vcf | UID:crew;FN:Sailors;KIND:group;MEMBER:urn:uuid:bob
GET /v1/contacts
DELETE /dav/contacts/chosen.vcf
DELETE /v1/kv/bound
DELETE /v1/maps/bound
GET /v1/maps/bound
POST /v1/leases/job/acquire | {"holder": "bob", "ttl": 60}
PUT /v1/kv/bound | Grapevine-Lease: job | Grapevine-Fencing-Token: 2 | {}
PUT /v1/maps/bound | Grapevine-Lease: job | Grapevine-Fencing-Token: 1 | {"a": 2}
"#;

/// Sends one line. Returns the status, and the body if it is JSON.
async fn request(node: &NodeProcess, line: &str) -> (u16, Value) {
    let mut parts = line.split(" | ");
    let (method, path) = parts
        .next()
        .and_then(|first| first.split_once(' '))
        .expect("a request");
    let mut request = http_client().request(method.parse().expect("a method"), node.url() + path);
    for part in parts {
        request = if part.starts_with('{') {
            request
                .header("content-type", "application/json")
                .body(part.to_owned())
        } else if let Some((name, value)) = part.split_once(": ") {
            request.header(name, value)
        } else {
            let card = format!("BEGIN:VCARD;VERSION:4.0;{part};END:VCARD;").replace(';', "\r\n");
            request.header("content-type", "text/vcard").body(card)
        };
    }
    let response = send(request).await;
    (
        response.status().as_u16(),
        comparable(response.json().await.unwrap_or_default()),
    )
}

/// Removes the fields that name a node or the time of a write.
fn comparable(value: Value) -> Value {
    const VARYING: [&str; 7] = [
        "request_id",
        "version",
        "updated_at",
        "now",
        "since",
        "until",
        "left_ms",
    ];
    match value {
        Value::Array(items) => items.into_iter().map(comparable).collect(),
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(name, _)| !VARYING.contains(&name.as_str()))
            .map(|(name, field)| (name, comparable(field)))
            .collect(),
        other => other,
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_loaded_cluster_responds_like_its_original() {
    for is_sharded in [false, true] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let [original, loaded] = ["original", "loaded"].map(|name| {
            let node = NodeProcess::start(Start::new(name, directory.path(), &[]));
            text_of(&node.url(), &["cluster", "voters", "set", name]);
            if is_sharded {
                text_of(
                    &node.url(),
                    &["cluster", "rebalance", "--replication-factor", "1", "--yes"],
                );
            }
            node
        });
        let edit = json!({
            "id": uuid::Uuid::now_v7(), "at": 0, "collection": "counters", "key": "offline",
            "op": "increment", "by": 3
        });
        let merge = format!("POST /v1/merge | {}", json!({"now": 0, "edits": [edit]}));
        for line in (merge.clone() + BEFORE).lines() {
            let (status, body) = request(&original, line).await;
            assert!(status < 300, "{line}: {body}");
        }
        let file = directory.path().join("dump");
        dump(&original, &file);
        for _ in 0..2 {
            report(&load(&loaded, &file));
        }
        for line in (merge + AFTER).lines() {
            assert_eq!(
                request(&loaded, line).await,
                request(&original, line).await,
                "{line}"
            );
        }
    }
}
