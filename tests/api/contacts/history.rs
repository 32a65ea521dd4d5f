use grapevine_contacts::{ContactDraft, WriteStamp, edits};
use grapevine_crdt::raw::{Dot, Entity, FieldCell, ReplicaId, Seq, Timestamp};
use grapevine_model::{Claim, Collection, EntityId, Op};
use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{etag, expect, expect_problem, send},
};

fn ada() -> EntityId {
    EntityId::new(Collection::Contacts, "ada").expect("a valid key")
}

fn stored(server: &TestNode) -> Entity {
    let stored = server
        .store_of(&ada())
        .snapshot()
        .entity(&ada())
        .expect("the store can be read");
    stored.unwrap_or_default()
}

/// Returns the first write of a peer, made when the contact was as `seen`.
fn edit_elsewhere(seen: &Entity, at_ms: u64, contact: &Value) -> Vec<FieldCell> {
    let stamp = WriteStamp {
        dot: Dot::new(ReplicaId::from_bytes([7; 16]), Seq::new(1)),
        time: Timestamp::from_unix_ms(at_ms),
        collected: None,
        region: None,
    };
    let draft = ContactDraft::from_json(None, contact).expect("a valid contact");
    edits::put(seen, &draft, stamp).0
}

async fn arrives(server: &TestNode, cells: Vec<FieldCell>) {
    server.arrives(ada(), cells, Timestamp::ZERO).await;
}

async fn post(server: &TestNode, what: &str, status: u16) -> Value {
    let request = server.request("POST", &format!("/v1/contacts/ada/{what}"));
    expect(send(request).await, status).await
}

async fn put(server: &TestNode, contact: Value) {
    let response = server.json("PUT", "/v1/contacts/ada", &contact).await;
    assert!(response.status().is_success(), "{response:?}");
}

async fn history(server: &TestNode) -> Vec<Value> {
    let page = expect(server.get("/v1/contacts/ada/history").await, 200).await;
    assert_eq!(page["next"], Value::Null);
    page["items"].as_array().expect("a list").clone()
}

#[tokio::test]
async fn the_history_shows_what_changed_and_which_node_changed_it() {
    let server = TestNode::start_api().await;
    put(
        &server,
        json!({"name": "Ada", "phones": [{"id": "a", "number": "1"}]}),
    )
    .await;
    assert!(
        history(&server).await.is_empty(),
        "a new contact replaces nothing"
    );
    let patch = json!({"name": "Ada L.", "note": "n", "phones": []});
    expect(server.json("PATCH", "/v1/contacts/ada", &patch).await, 200).await;
    expect(server.delete("/v1/contacts/ada").await, 204).await;
    let changes = history(&server).await;
    let replica = server
        .store_of(&ada())
        .replica()
        .expect("the node has written")
        .to_string();
    assert_eq!(changes.len(), 2);
    assert_eq!(changes[0]["change"], "removed");
    assert_eq!(
        changes[0]["fields"][0],
        json!({"field": "name", "element": null, "before": "Ada L.", "after": null})
    );
    assert_eq!(changes[1]["change"], "edited");
    assert_eq!(changes[1]["replica"], replica);
    assert_eq!(
        changes[1]["fields"],
        json!([
            {"field": "name", "element": null, "before": "Ada", "after": "Ada L."},
            {"field": "note", "element": null, "before": null, "after": "n"},
            {"field": "phones", "element": "a", "before": {"label": null, "number": "1"}, "after": null},
        ])
    );
    expect_problem(server.get("/v1/contacts/nobody/history").await, 404, None).await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_undo_restores_the_state_before_and_can_itself_be_undone() {
    let server = TestNode::start_api().await;
    put(
        &server,
        json!({"name": "Ada", "note": "before", "groups": ["x"]}),
    )
    .await;
    let before = expect(server.get("/v1/contacts/ada").await, 200).await;
    put(
        &server,
        json!({"name": "Ada", "note": "after", "title": "Countess"}),
    )
    .await;
    let undone = post(&server, "undo", 200).await;
    for field in ["name", "note", "title", "groups", "created_at"] {
        assert_eq!(undone[field], before[field], "{field}");
    }
    let again = post(&server, "undo", 200).await;
    assert_eq!(
        (&again["note"], &again["title"]),
        (&json!("after"), &json!("Countess"))
    );
    expect(server.delete("/v1/contacts/ada").await, 204).await;
    let back = post(&server, "undo", 200).await;
    assert_eq!(back["note"], "after");
    assert_eq!(back["created_at"], before["created_at"]);
    let nothing = post(&server, "undo", 204).await;
    assert_eq!(
        nothing,
        Value::Null,
        "the undone removal takes effect again"
    );
    expect_problem(server.get("/v1/contacts/ada").await, 404, None).await;
    server.shutdown().await;
}

#[tokio::test]
async fn an_undo_with_an_old_tag_is_refused() {
    let server = TestNode::start_api().await;
    put(&server, json!({"name": "Ada", "note": "1"})).await;
    expect_problem(
        send(server.request("POST", "/v1/contacts/ada/undo")).await,
        404,
        None,
    )
    .await;
    put(&server, json!({"name": "Ada", "note": "2"})).await;
    let tag = etag(&server.get("/v1/contacts/ada").await);
    put(&server, json!({"name": "Ada", "note": "3"})).await;
    let undo = server.request("POST", "/v1/contacts/ada/undo");
    let refused = send(undo.header("If-Match", tag)).await;
    expect_problem(refused, 412, Some("If-Match")).await;
    let contact = expect(server.get("/v1/contacts/ada").await, 200).await;
    assert_eq!(contact["note"], "3");
    server.shutdown().await;
}

/// A peer that has seen neither the change nor the undo edits the contact.
#[tokio::test]
async fn an_edit_that_an_undo_had_not_seen_is_kept() {
    for at_ms in [1_000, 4_000_000_000_000] {
        let server = TestNode::start_api().await;
        put(&server, json!({"name": "Ada", "note": "1", "title": "t"})).await;
        let seen = stored(&server);
        put(&server, json!({"name": "Ada", "note": "2", "title": "t"})).await;
        post(&server, "undo", 200).await;
        let elsewhere = json!({"name": "Ada", "note": "elsewhere", "title": "Admiral"});
        arrives(&server, edit_elsewhere(&seen, at_ms, &elsewhere)).await;
        let contact = expect(server.get("/v1/contacts/ada").await, 200).await;
        let conflicts = expect(server.get("/v1/contacts/ada/conflicts").await, 200).await;
        let lost = conflicts["items"].as_array().expect("a list");
        let mut notes = vec![contact["note"].clone()];
        notes.extend(lost.iter().map(|lost| lost["value"].clone()));
        assert!(notes.contains(&json!("elsewhere")), "{notes:?}");
        assert!(notes.contains(&json!("1")), "{notes:?}");
        assert!(
            !notes.contains(&json!("2")),
            "the undone value is back: {notes:?}"
        );
        // A field that was not undone has the peer's value.
        assert_eq!(contact["title"], "Admiral");
        // The arrival of the peer's edit is a change too, and can be undone alone.
        let undone = post(&server, "undo", 200).await;
        assert_eq!(
            (&undone["note"], &undone["title"]),
            (&json!("1"), &json!("t"))
        );
        server.shutdown().await;
    }
}

#[tokio::test]
async fn a_restore_keeps_an_edit_that_another_node_made_in_the_meantime() {
    let server = TestNode::start_api().await;
    put(
        &server,
        json!({"name": "Ada", "note": "1", "phones": [{"id": "a", "number": "1"}]}),
    )
    .await;
    let seen = stored(&server);
    expect(server.delete("/v1/contacts/ada").await, 204).await;
    let restored = post(&server, "restore", 200).await;
    assert_eq!(
        (&restored["note"], &restored["phones"][0]["number"]),
        (&json!("1"), &json!("1"))
    );
    let elsewhere = json!({"name": "Ada", "note": "elsewhere", "phones": [{"id": "a", "number": "1"}, {"id": "b", "number": "2"}]});
    arrives(
        &server,
        edit_elsewhere(&seen, 4_000_000_000_000, &elsewhere),
    )
    .await;
    let contact = expect(server.get("/v1/contacts/ada").await, 200).await;
    assert_eq!(contact["note"], "elsewhere");
    assert_eq!(contact["phones"].as_array().map(Vec::len), Some(2));
    // A restore leaves an existing contact unchanged.
    let left = post(&server, "restore", 200).await;
    assert_eq!(left, contact);
    expect_problem(
        send(server.request("POST", "/v1/contacts/nobody/restore")).await,
        404,
        None,
    )
    .await;
    server.shutdown().await;
}

/// After a removal is garbage-collected no cell of the contact is left, but the node still
/// remembers its contents.
#[tokio::test]
async fn a_contact_can_be_restored_after_its_removal_was_garbage_collected() {
    let server = TestNode::start_api().await;
    put(
        &server,
        json!({"name": "Ada", "note": "1", "groups": ["x"]}),
    )
    .await;
    expect(server.delete("/v1/contacts/ada").await, 204).await;
    let partition = ada().partition();
    let stable = server
        .store_of(&ada())
        .snapshot()
        .state()
        .partition(partition)
        .vector
        .clone();
    let collect = Op {
        partition,
        entities: Vec::new(),
        claim: Claim::Collect {
            stable,
            ids: vec![ada()],
        },
    };
    let outcome = server
        .store_of(&ada())
        .enqueue(collect, Timestamp::ZERO)
        .await;
    outcome
        .expect("the store is open")
        .await
        .expect("the node answers")
        .expect("collected");
    assert!(stored(&server).is_empty());
    let restored = post(&server, "restore", 200).await;
    assert_eq!(
        (&restored["note"], &restored["groups"]),
        (&json!("1"), &json!(["x"]))
    );
    // The restored contact starts a new history: the earlier removal is no longer its last change.
    expect_problem(
        send(server.request("POST", "/v1/contacts/ada/undo")).await,
        404,
        None,
    )
    .await;
    server.shutdown().await;
}
