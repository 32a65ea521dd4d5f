//! Recovery from a backup into a running node.

use std::time::Duration;

use grapevine_crdt::raw::{Entity, Fence};
use grapevine_model::{Collection, EntityId, Mutation, kv};
use grapevine_store::WriteMode;
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::support::{
    nodes::TestNode,
    responses::{expect, expect_problem, send},
};

/// Sends a request that must succeed, and returns its body.
async fn call(server: &TestNode, method: &str, path: &str, body: Value) -> Value {
    let response = if body.is_null() {
        send(server.request(method, path)).await
    } else {
        server.json(method, path, &body).await
    };
    assert!(response.status().is_success(), "{path}: {response:?}");
    response.json().await.unwrap_or_default()
}

async fn get(server: &TestNode, path: &str) -> Value {
    call(server, "GET", path, Value::Null).await
}

async fn delete(server: &TestNode, path: &str) {
    call(server, "DELETE", path, Value::Null).await;
}

/// Returns the backups of the nodes that have the data: one, or three in a sharded run.
async fn backup(server: &TestNode) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    for request in server.request_of_replicas("/v1/backup") {
        files.push(
            send(request)
                .await
                .bytes()
                .await
                .expect("a backup")
                .to_vec(),
        );
    }
    files
}

/// Recovers from each file, and adds up the reports.
async fn recover(server: &TestNode, backup: &[Vec<u8>], query: &str) -> Value {
    let mut total = Value::Null;
    for file in backup {
        let request = server.request("POST", &format!("/v1/recover?{query}"));
        add(
            &mut total,
            expect(send(request.body(file.clone())).await, 200).await,
        );
    }
    total
}

fn add(total: &mut Value, report: Value) {
    match (total, report) {
        (Value::Object(total), Value::Object(report)) => {
            for (name, value) in report {
                add(total.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(total), Value::Array(items)) => total.extend(items),
        (Value::Number(total), Value::Number(count)) => {
            *total = total
                .as_u64()
                .into_iter()
                .chain(count.as_u64())
                .sum::<u64>()
                .into();
        }
        (total, report) => *total = report,
    }
}

/// Returns the counts: recovered, overwritten, unchanged, kept, skipped.
fn counts(report: &Value) -> [u64; 5] {
    ["recovered", "overwritten", "unchanged", "kept", "skipped"]
        .map(|name| report["counts"][name].as_u64().expect("a count"))
}

fn keys(list: &Value) -> Vec<String> {
    let text = |entry: &Value| format!("{} {}", entry["outcome"], entry["key"]).replace('"', "");
    let mut keys: Vec<String> = list.as_array().expect("a list").iter().map(text).collect();
    keys.sort();
    keys
}

/// Recovers, and checks that the node writes nothing.
async fn recover_nothing(server: &TestNode, backup: &[Vec<u8>], query: &str) -> Value {
    let before = server.vectors();
    let report = recover(server, backup, query).await;
    assert_eq!(server.vectors(), before, "{report}");
    report
}

async fn post(server: &TestNode, topic: &str, body: &str) -> String {
    let path = format!("/v1/topics/{topic}/messages");
    let request = server
        .request("POST", &path)
        .header("Idempotency-Key", body);
    let message = request.json(&json!({"author": "ada", "body": body}));
    let message = expect(send(message).await, 201).await;
    format!("{path}/{}", message["id"].as_str().expect("an id"))
}

/// Writes nine keys in all collections, and returns the path of the message.
async fn fill(server: &TestNode) -> String {
    for (method, path, body) in [
        ("PUT", "/v1/kv/a?ttl=3600", json!("one")),
        ("PUT", "/v1/maps/a?ttl=3600", json!({"x": 1, "y": "two"})),
        (
            "PUT",
            "/v1/sets/a",
            json!({"members": ["ada", "b".repeat(2_000)]}),
        ),
        ("POST", "/v1/counters/a/increment", json!({"by": -5})),
        ("PUT", "/v1/counters/a/tallies/kiosk", json!({"value": 12})),
        ("POST", "/v1/counters/zero/increment", json!({})),
        ("POST", "/v1/counters/zero/increment", json!({"by": -1})),
        (
            "PUT",
            "/v1/contacts/a",
            json!({"name": "Ada", "groups": ["choir"]}),
        ),
        ("PUT", "/v1/topics/a", json!({"retain_count": 50})),
    ] {
        call(server, method, path, body).await;
    }
    post(server, "a", "hello").await
}

/// Returns what users see of the data of [`fill`], with the deadlines.
async fn visible(server: &TestNode) -> Vec<String> {
    let mut visible = Vec::new();
    for path in [
        "kv/a",
        "maps/a",
        "sets/a/members",
        "counters",
        "contacts?fields=name,groups,created_at",
        "topics/a",
        "topics/a/messages",
    ] {
        let response = server.get(&format!("/v1/{path}")).await;
        let expires = format!("{:?}", response.headers().get("grapevine-expires"));
        visible.push(expires + &response.text().await.expect("text"));
    }
    visible
}

#[tokio::test]
async fn deleted_data_comes_back_once_with_its_deadlines() {
    let server = TestNode::start_api().await;
    let message = fill(&server).await;
    let before = visible(&server).await;
    let file = backup(&server).await;
    for path in [
        "kv/a",
        "maps/a",
        "sets/a",
        "counters/a",
        "counters/zero",
        "contacts/a",
    ] {
        delete(&server, &format!("/v1/{path}")).await;
    }
    delete(&server, &message).await;
    server.clock.advance(Duration::from_secs(60));
    let planned = recover_nothing(&server, &file, "dry_run=true").await;
    let report = recover(&server, &file, "").await;
    assert_eq!(counts(&report), [8, 0, 1, 0, 0]);
    assert_eq!(keys(&planned["differing"]), keys(&report["differing"]));
    assert_eq!(visible(&server).await, before);
    for query in ["", "overwrite=true"] {
        let again = recover_nothing(&server, &file, query).await;
        assert_eq!(counts(&again), [0, 0, 9, 0, 0]);
    }
    server.shutdown().await;
}

#[tokio::test]
async fn an_empty_cluster_gets_the_data_but_not_the_access_tokens() {
    let source = TestNode::start_api().await;
    let target = TestNode::start_api().await;
    fill(&source).await;
    let before = visible(&source).await;
    let id = EntityId::new(Collection::Tokens, "other").expect("a valid key");
    write_directly(&source, id.clone(), None).await;
    let report = recover(&target, &backup(&source).await, "").await;
    assert_eq!(counts(&report), [9, 0, 0, 0, 0]);
    assert_eq!(visible(&target).await, before);
    assert_eq!(
        target
            .store_of(&id)
            .snapshot()
            .entity(&id)
            .expect("readable"),
        None
    );
    // An external count that is sent again does not count twice.
    call(
        &target,
        "PUT",
        "/v1/counters/a/tallies/kiosk",
        json!({"value": 13}),
    )
    .await;
    assert_eq!(get(&target, "/v1/counters/a").await["value"], 8);
    let refused = send(target.request("POST", "/v1/recover?collection=tokens")).await;
    expect_problem(refused, 400, Some("collection")).await;
    source.shutdown().await;
    target.shutdown().await;
}

#[tokio::test]
async fn changed_data_stays_unless_it_is_to_be_overwritten() {
    let server = TestNode::start_api().await;
    fill(&server).await;
    let before = visible(&server).await;
    let file = backup(&server).await;
    for (method, path, body) in [
        ("PUT", "/v1/kv/a", json!("newer")),
        ("PUT", "/v1/kv/later", json!("stays")),
        (
            "PATCH",
            "/v1/maps/a",
            json!({"x": null, "y": "newer", "z": 3}),
        ),
        ("POST", "/v1/counters/a/increment", json!({"by": 100})),
        (
            "PATCH",
            "/v1/contacts/a",
            json!({"name": "Newer", "title": "Cook"}),
        ),
        ("PUT", "/v1/topics/a", json!({"retain_count": 7})),
    ] {
        call(&server, method, path, body).await;
    }
    assert_eq!(counts(&recover(&server, &file, "").await), [1, 0, 4, 4, 0]);
    assert_eq!(
        get(&server, "/v1/maps/a").await,
        json!({"x": 1, "y": "newer", "z": 3})
    );
    assert_eq!(get(&server, "/v1/kv/a").await, "newer");
    assert_eq!(
        counts(&recover_nothing(&server, &file, "").await),
        [0, 0, 4, 5, 0]
    );
    let report = recover(&server, &file, "overwrite=true").await;
    assert_eq!(counts(&report), [0, 5, 4, 0, 0]);
    assert_eq!(visible(&server).await, before);
    assert_eq!(get(&server, "/v1/kv/later").await, "stays");
    recover_nothing(&server, &file, "overwrite=true").await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_edit_that_missed_the_deletion_shows_whether_it_arrives_before_the_recovery_or_after() {
    let server = TestNode::start_api().await;
    let mut edits = Vec::new();
    for key in ["early", "late"] {
        let path = format!("/v1/maps/{key}");
        call(&server, "PUT", &path, json!({"status": "open", "items": 1})).await;
        let count = json!({"collection": "maps", "key": key, "op": "increment", "field": "items"});
        call(&server, "POST", "/v1/batch", json!({"writes": [count]})).await;
        let read = send(server.request("GET", &path)).await;
        let version = read.headers()["Grapevine-Version"]
            .to_str()
            .expect("a text");
        edits.push(json!({
            "id": Uuid::now_v7(), "at": SystemClock.unix_ms(), "collection": "maps", "key": key,
            "op": "patch", "patch": {"status": "handed over"}, "creates": [], "version": version,
        }));
    }
    let backup = backup(&server).await;
    let merge = |edit: &Value| json!({"now": SystemClock.unix_ms(), "edits": [edit]});
    let updated_at =
        async || get(&server, "/v1/maps?prefix=late").await["items"][0]["updated_at"].to_string();
    let before = updated_at().await;
    delete(&server, "/v1/maps/early").await;
    delete(&server, "/v1/maps/late").await;
    call(&server, "POST", "/v1/merge", merge(&edits[0])).await;
    assert_eq!(
        counts(&recover(&server, &backup, "").await),
        [2, 0, 0, 0, 0]
    );
    assert!(updated_at().await > before);
    call(&server, "POST", "/v1/merge", merge(&edits[1])).await;
    for key in ["early", "late"] {
        let order = get(&server, &format!("/v1/maps/{key}")).await;
        assert_eq!(order, json!({"status": "handed over", "items": 2}), "{key}");
    }
    recover_nothing(&server, &backup, "").await;
    server.shutdown().await;
}

#[tokio::test]
async fn only_the_selected_collections_and_prefix_are_recovered() {
    let source = TestNode::start_api().await;
    let target = TestNode::start_api().await;
    for path in ["kv/in-1", "kv/out", "maps/in-2"] {
        call(&source, "PUT", &format!("/v1/{path}"), json!({"x": 1})).await;
    }
    call(&source, "PUT", "/v1/sets/in-3", json!({"members": ["x"]})).await;
    let file = backup(&source).await;
    let report = recover(&target, &file, "collection=kv,sets&prefix=in-").await;
    assert_eq!(
        keys(&report["differing"]),
        ["recovered in-1", "recovered in-3"]
    );
    expect_problem(target.get("/v1/kv/out").await, 404, None).await;
    // A file that is damaged at its end writes nothing.
    let request = target.request("POST", "/v1/recover");
    let refused = send(request.body(file[0][..file[0].len() - 1].to_vec())).await;
    expect_problem(refused, 400, Some("body")).await;
    expect_problem(target.get("/v1/maps/in-2").await, 404, None).await;
    source.shutdown().await;
    target.shutdown().await;
}

/// Stores a value without the checks of the service.
async fn write_directly(server: &TestNode, id: EntityId, fence: Option<Fence>) {
    let written = server
        .store_of(&id)
        .write_batch(WriteMode::Queued, move |batch| {
            batch.write(&id, |edit| {
                let value = kv::encode("text/plain", b"x", None)?;
                Ok::<_, kv::InvalidValue>((
                    Mutation::from(kv::put(&Entity::default(), value, edit.dot, edit.time))
                        .under(fence),
                    (),
                ))
            })
        });
    written.await.expect("durable").expect("accepted");
}

#[tokio::test]
async fn expired_and_fenced_keys_are_skipped_and_listed() {
    let source = TestNode::start_api().await;
    let target = TestNode::start_api().await;
    for path in [
        "kv/brief?ttl=100",
        "maps/short?ttl=100",
        "kv/bound-now",
        "kv/long?ttl=900",
    ] {
        call(&source, "PUT", &format!("/v1/{path}"), json!({"x": 1})).await;
    }
    for (server, key) in [(&source, "bound-then"), (&target, "bound-now")] {
        let id = EntityId::new(Collection::Kv, key).expect("a valid key");
        let lease = "report".to_owned();
        write_directly(server, id, Some(Fence::new(lease, 1))).await;
    }
    target.clock.advance(Duration::from_secs(200));
    let report = recover(&target, &backup(&source).await, "overwrite=true").await;
    assert_eq!(counts(&report), [1, 0, 0, 0, 4]);
    assert_eq!(
        keys(&report["skipped"]),
        [
            "expired brief",
            "expired short",
            "fenced bound-now",
            "fenced bound-then"
        ]
    );
    expect_problem(target.get("/v1/kv/bound-then").await, 404, None).await;
    source.shutdown().await;
    target.shutdown().await;
}

#[tokio::test]
async fn messages_that_their_topic_does_not_keep_are_skipped() {
    let server = TestNode::start_api().await;
    let mut old = Vec::new();
    for topic in ["full", "aged"] {
        call(
            &server,
            "PUT",
            &format!("/v1/topics/{topic}"),
            json!({"retain_count": 9}),
        )
        .await;
        old.push(post(&server, topic, "old").await);
        post(&server, topic, "new").await;
    }
    let file = backup(&server).await;
    call(
        &server,
        "PUT",
        "/v1/topics/full",
        json!({"retain_count": 1}),
    )
    .await;
    call(
        &server,
        "PUT",
        "/v1/topics/aged",
        json!({"retain_seconds": 100}),
    )
    .await;
    for message in old {
        delete(&server, &message).await;
    }
    server.clock.advance(Duration::from_secs(200));
    assert_eq!(
        counts(&recover_nothing(&server, &file, "").await),
        [0, 0, 2, 2, 2]
    );
    // The settings come back first, so one run is enough.
    let report = recover(&server, &file, "overwrite=true").await;
    assert_eq!(counts(&report), [2, 2, 2, 0, 0]);
    server.shutdown().await;
}

#[tokio::test]
async fn a_recovery_neither_splits_merged_contacts_nor_loses_the_version_in_the_trash() {
    let server = TestNode::start_api().await;
    for id in ["ada", "twin", "bo"] {
        call(
            &server,
            "PUT",
            &format!("/v1/contacts/{id}"),
            json!({"name": id}),
        )
        .await;
    }
    let file = backup(&server).await;
    call(&server, "POST", "/v1/contacts/ada/merge/twin", json!({})).await;
    call(
        &server,
        "PATCH",
        "/v1/contacts/bo",
        json!({"note": "newer"}),
    )
    .await;
    delete(&server, "/v1/contacts/bo").await;
    let report = recover(&server, &file, "").await;
    assert_eq!(keys(&report["differing"]), ["kept twin", "recovered bo"]);
    assert_eq!(get(&server, "/v1/contacts/bo").await["note"], Value::Null);
    let undone = call(&server, "POST", "/v1/contacts/bo/undo", json!({})).await;
    assert_eq!(undone["note"], "newer");
    server.shutdown().await;
}

#[tokio::test]
async fn a_deleted_group_is_recovered_with_its_members() {
    let server = TestNode::start_api().await;
    let ada = call(&server, "POST", "/v1/contacts", json!({"name": "Ada"})).await;
    let id = ada["id"].as_str().expect("an id");
    let card = format!(
        "BEGIN:VCARD\r\nVERSION:4.0\r\nUID:choir\r\nKIND:group\r\nFN:Choir\r\n\
         MEMBER:urn:uuid:{id}\r\nEND:VCARD\r\n"
    );
    let path = "/dav/contacts/choir.vcf";
    expect(send(server.request("PUT", path).body(card)).await, 201).await;
    let groups = async || get(&server, &format!("/v1/contacts/{id}")).await["groups"].clone();
    assert_eq!(groups().await, json!(["Choir"]));
    let file = backup(&server).await;
    delete(&server, path).await;
    assert_eq!(groups().await, json!([]));
    recover(&server, &file, "").await;
    assert_eq!(groups().await, json!(["Choir"]));
    let again = recover_nothing(&server, &file, "overwrite=true").await;
    assert_eq!(counts(&again), [0, 0, 2, 0, 0]);
    server.shutdown().await;
}

#[tokio::test]
async fn a_contact_that_was_merged_into_a_recovered_one_is_recovered_too() {
    let server = TestNode::start_api().await;
    for (id, number) in [("a", "501"), ("b", "502")] {
        let contact = json!({"name": id, "phones": [{"number": number}]});
        call(&server, "PUT", &format!("/v1/contacts/{id}"), contact).await;
    }
    let file = backup(&server).await;
    call(&server, "POST", "/v1/contacts/a/merge/b", json!({})).await;
    delete(&server, "/v1/contacts/a").await;
    // Two chunks of one backup are like two recoveries.
    for (id, number) in [("a", "501"), ("b", "502")] {
        let report = recover(&server, &file, &format!("prefix={id}")).await;
        assert_eq!(keys(&report["differing"]), [format!("recovered {id}")]);
        let contact = get(&server, &format!("/v1/contacts/{id}")).await;
        assert_eq!(contact["phones"][0]["number"], number);
    }
    call(&server, "POST", "/v1/contacts/a/merge/b", json!({})).await;
    call(&server, "POST", "/v1/contacts/b/restore", json!({})).await;
    delete(&server, "/v1/contacts/b").await;
    let report = recover(&server, &file, "prefix=b").await;
    assert_eq!(keys(&report["differing"]), ["recovered b"]);
    server.shutdown().await;
}

#[tokio::test]
async fn two_nodes_that_recover_a_counter_at_the_same_time_count_once() {
    let one = TestNode::start_api().await;
    let two = TestNode::start_api().await;
    let copy = async |from: &TestNode, to: &TestNode| {
        let request = to
            .request("POST", "/v1/bundle")
            .body(backup(from).await.remove(0));
        expect(send(request).await, 200).await;
    };
    call(&one, "POST", "/v1/counters/a/increment", json!({"by": 12})).await;
    let file = backup(&one).await;
    for _again in 0..2 {
        delete(&one, "/v1/counters/a").await;
        copy(&one, &two).await;
        for server in [&one, &two] {
            assert_eq!(counts(&recover(server, &file, "").await)[0], 1);
        }
        copy(&two, &one).await;
        get(&one, "/v1/cluster/convergence?live=true").await;
        assert_eq!(get(&one, "/v1/counters/a").await["value"], 12);
    }
    one.shutdown().await;
    two.shutdown().await;
}

#[tokio::test]
async fn a_recovered_set_has_the_deadline_of_the_backup() {
    let server = TestNode::start_api().await;
    let members = json!({"add": ["ada", "bob"]});
    for path in ["short?ttl=10", "long?ttl=900", "always"] {
        call(
            &server,
            "PATCH",
            &format!("/v1/sets/{path}"),
            members.clone(),
        )
        .await;
    }
    let long = get(&server, "/v1/sets/long").await;
    let backup = backup(&server).await;
    delete(&server, "/v1/sets/long").await;
    call(&server, "PATCH", "/v1/sets/always?ttl=10", members).await;
    server.clock.advance(Duration::from_secs(11));
    assert_eq!(
        counts(&recover(&server, &backup, "").await),
        [4, 0, 0, 0, 2]
    );
    let sets = json!([{"key": "always", "size": 2}, long]);
    assert_eq!(get(&server, "/v1/sets").await["items"], sets);
    recover_nothing(&server, &backup, "").await;
}

#[tokio::test]
async fn a_recovered_contact_has_its_conflicts_again() {
    let server = TestNode::start_api().await;
    let contact = json!({"name": "Ada", "note": "new"});
    for key in ["deleted", "spoiled"] {
        call(
            &server,
            "PUT",
            &format!("/v1/contacts/{key}"),
            contact.clone(),
        )
        .await;
        let edit = json!({"id": uuid::Uuid::now_v7(), "at": 0, "collection": "contacts",
            "key": key, "op": "patch", "patch": {"note": "old"}});
        let edits = json!({"now": 60_000, "edits": [edit]});
        call(&server, "POST", "/v1/merge", edits).await;
    }
    let file = backup(&server).await;
    delete(&server, "/v1/contacts/deleted").await;
    call(
        &server,
        "PATCH",
        "/v1/contacts/spoiled",
        json!({"note": "spam"}),
    )
    .await;
    recover(&server, &file, "overwrite=true").await;
    let page = get(&server, "/v1/conflicts").await;
    let conflicts = page["items"].as_array().expect("a list").iter();
    let values: Vec<_> = conflicts.map(|conflict| &conflict["value"]).collect();
    assert_eq!(values, ["old"; 2]);
    server.shutdown().await;
}
