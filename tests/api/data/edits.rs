//! An offline edit is a write of a batch, plus its id, its time and the version that was read.

use std::{error::Error, time::Duration};

use grapevine_client::{ChangesQuery, edit_group};
use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::{select, subsequence},
    test_runner::TestRunner,
};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use uuid::Uuid;

use crate::support::{nodes::TestNode, responses::expect, wait::next_millisecond};

const HOUR_MS: u64 = 3_600_000;

/// One key of one collection on a node.
struct Item<'a> {
    node: &'a TestNode,
    collection: &'a str,
    key: String,
}

impl<'a> Item<'a> {
    fn new(node: &'a TestNode, collection: &'a str) -> Self {
        let key = Uuid::now_v7().to_string();
        Self {
            node,
            collection,
            key,
        }
    }

    fn address(&self, mut write: Value) -> Value {
        write["collection"] = json!(self.collection);
        write["key"] = json!(self.key);
        write
    }

    /// Returns true if a batch accepts the write.
    async fn write(&self, write: Value) -> bool {
        let body = json!({"writes": [self.address(write)]});
        let response = expect(self.node.json("POST", "/v1/batch", &body).await, 200).await;
        response["results"][0]["problem"].is_null()
    }

    async fn edit(&self, write: Value, version: &Value, age_ms: u64) -> Value {
        let mut edit = self.address(write);
        edit["id"] = json!(Uuid::now_v7());
        edit["at"] = json!(HOUR_MS - age_ms);
        edit["version"] = version.clone();
        let body = json!({"now": HOUR_MS, "edits": [edit]});
        expect(self.node.json("POST", "/v1/merge", &body).await, 200).await["results"][0].take()
    }

    fn path(&self) -> String {
        format!("/v1/{}/{}", self.collection, self.key)
    }

    /// Of a set, returns the version of the member `a`.
    async fn version(&self) -> Value {
        if self.collection == "sets" {
            let path = format!("/v1/changes?collection=sets&prefix={}", self.key);
            let page = expect(self.node.get(&path).await, 200).await;
            let mut changes = page["items"].as_array().into_iter().flatten();
            let change = changes.find(|change| change["value"]["member"] == "a");
            return json!(change.map(|change| &change["value"]["version"]));
        }
        let response = self.node.get(&self.path()).await;
        let version = response.headers().get("grapevine-version");
        json!(version.and_then(|version| version.to_str().ok()))
    }

    /// Returns the visible value, without the parts that differ between two items.
    async fn value(&self) -> Value {
        let suffix = if self.collection == "sets" {
            "/members"
        } else {
            ""
        };
        let response = self.node.get(&(self.path() + suffix)).await;
        if response.status() == 404 {
            return Value::Null;
        }
        let mut value = expect(response, 200).await;
        if let Some(fields) = value.as_object_mut() {
            for name in ["id", "key", "version", "created_at", "updated_at"] {
                fields.remove(name);
            }
        }
        value
    }
}

fn any_fields() -> impl Strategy<Value = Value> {
    let object = |values| btree_map("[abc]", values, 0..3).prop_map(|members| json!(members));
    let leaves = select(vec![
        json!(null),
        json!(1),
        json!("x"),
        json!([1, null]),
        json!({"$replace": null}),
        json!({"$replace": {"a": 2}}),
    ]);
    object(leaves.prop_recursive(2, 8, 3, object).boxed())
}

fn any_contact(is_patch: bool) -> impl Strategy<Value = Value> {
    let mut fields = vec![
        ("title", json!("Cook")),
        ("title", json!(null)),
        ("note", json!("hello")),
        ("note", json!("")),
        ("name_parts", json!({"given": "Ada"})),
        ("name_parts", json!({"family": "King"})),
        ("groups", json!(["crew"])),
        ("groups", json!(["choir", "crew"])),
        ("groups", json!(null)),
        (
            "phones",
            json!([{"id": "p", "number": "1"}, {"number": "2"}]),
        ),
        (
            "phones",
            json!([{"number": "2", "label": "work"}, {"id": "p", "number": "3"}]),
        ),
        ("phones", json!([])),
        ("emails", json!([{"address": "ada@example.org"}])),
        ("photo", json!(null)),
        ("updated_at", json!("ignored")),
    ];
    if is_patch {
        fields.extend([
            ("name", json!("Grace")),
            ("groups", json!({"crew": false, "choir": true})),
            ("phones", json!({"p": {"number": "4"}})),
            ("phones", json!({"p": null})),
        ]);
    }
    let name = (!is_patch).then(|| ("name", json!("Ada")));
    subsequence(fields, 0..4)
        .prop_map(move |fields| fields.into_iter().chain(name.clone()).collect())
}

fn write(op: &'static str, name: &'static str) -> impl Fn(Value) -> Value {
    move |content| json!({"op": op, name: content})
}

fn any_write(collection: &str) -> BoxedStrategy<Value> {
    let delete = Just(json!({"op": "delete"}));
    match collection {
        "maps" => prop_oneof![
            1 => delete,
            2 => any_fields().prop_map(write("put", "fields")),
            4 => any_fields().prop_map(write("patch", "patch")),
        ]
        .boxed(),
        "contacts" => prop_oneof![
            1 => delete,
            1 => any_contact(false).prop_map(write("create", "contact")),
            3 => any_contact(false).prop_map(write("put", "contact")),
            5 => any_contact(true).prop_map(write("patch", "patch")),
        ]
        .boxed(),
        "kv" => prop_oneof![
            delete,
            "[123]".prop_map_into().prop_map(write("put", "text"))
        ]
        .boxed(),
        "counters" => (-3..3)
            .prop_map_into()
            .prop_map(write("increment", "by"))
            .boxed(),
        _ => select(vec![
            json!({"add": ["a"]}),
            json!({"add": ["b", "a"]}),
            json!({"remove": ["a"]}),
            json!({"add": ["c"], "remove": ["a"]}),
        ])
        .prop_map(write("patch", "patch"))
        .boxed(),
    }
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn batches_and_edits_with_fresh_versions_give_the_same_values() {
    let runtime = Runtime::new().expect("a runtime");
    let nodes = [(); 2].map(|()| runtime.block_on(async { TestNode::start_api().await }));
    for collection in ["maps", "contacts", "kv", "counters", "sets"] {
        let result = TestRunner::default().run(&vec(any_write(collection), 1..10), |writes| {
            let [online, offline] = nodes.each_ref().map(|node| Item::new(node, collection));
            runtime.block_on(compare(&online, &offline, writes))
        });
        result.unwrap_or_else(|error| panic!("{collection}: {error}"));
    }
    for node in nodes {
        runtime.block_on(node.shutdown());
    }
}

async fn compare(
    online: &Item<'_>,
    offline: &Item<'_>,
    writes: Vec<Value>,
) -> Result<(), TestCaseError> {
    for write in writes {
        let is_repeated_creation = write["op"] == "create" && !online.value().await.is_null();
        if is_repeated_creation || !online.write(write.clone()).await {
            continue;
        }
        // A deleted key has no version, so only a later time puts the next edit after the deletion.
        next_millisecond().await;
        let result = offline.edit(write, &offline.version().await, 0).await;
        prop_assert!(
            result["why"].is_null() && result["later"].is_null(),
            "{result}"
        );
        prop_assert_eq!(online.value().await, offline.value().await);
    }
    Ok(())
}

#[tokio::test]
async fn the_refusal_of_a_write_that_cannot_be_merged_names_what_to_use() {
    let node = TestNode::start_api().await;
    for (collection, write, advice) in [
        ("maps", json!({"op": "increment", "field": "n"}), "counters"),
        ("kv", json!({"op": "increment"}), "counters"),
        ("kv", json!({"op": "delete", "if_match": "*"}), "version"),
        (
            "kv",
            json!({"op": "put", "text": "1", "ttl": 5}),
            "/v1/batch",
        ),
        ("counters", json!({"op": "reset"}), "negative"),
        ("sets", json!({"op": "put", "members": ["a"]}), "patch"),
        (
            "sets",
            json!({"op": "patch", "patch": {"remove": ["a", "b"]}}),
            "group",
        ),
    ] {
        let result = Item::new(&node, collection)
            .edit(write, &Value::Null, 0)
            .await;
        assert_eq!(result["status"], "rejected");
        assert!(result["why"].to_string().contains(advice), "{result}");
    }
}

#[tokio::test]
async fn a_removal_that_needs_a_version_is_rejected_without_it() {
    let node = TestNode::start_api().await;
    let map = json!({"op": "put", "fields": {"old": 1, "site": {"floor": 2}}});
    let contact =
        json!({"op": "put", "contact": {"name": "Ada", "note": "x", "groups": ["friends"]}});
    for (collection, put, patch) in [
        ("maps", &map, json!({"old": null, "new": 1})),
        ("maps", &map, json!({"site": {"floor": null}})),
        ("contacts", &contact, json!({"note": null})),
        (
            "contacts",
            &contact,
            json!({"title": "Lady", "groups": {"friends": false}}),
        ),
        ("contacts", &contact, json!({"groups": ["crew"]})),
    ] {
        let [online, offline] = [(); 2].map(|()| Item::new(&node, collection));
        assert!(online.write(put.clone()).await && offline.write(put.clone()).await);
        let patch = json!({"op": "patch", "patch": patch});
        let result = offline.edit(patch.clone(), &Value::Null, HOUR_MS).await;
        assert!(result["why"].to_string().contains("version"), "{result}");
        assert_eq!(offline.value().await, online.value().await);
        assert!(online.write(patch.clone()).await);
        offline.edit(patch, &offline.version().await, HOUR_MS).await;
        assert_eq!(offline.value().await, online.value().await);
    }
}

#[tokio::test]
async fn a_put_of_a_contact_removes_only_what_its_client_had_read() {
    let node = TestNode::start_api().await;
    let ada = Item::new(&node, "contacts");
    ada.write(json!({"op": "put", "contact": {"name": "Ada", "note": "old", "groups": ["old"]}}))
        .await;
    let version = ada.version().await;
    let patch = json!({"title": "Cook", "groups": {"choir": true}, "phones": [{"number": "1"}]});
    ada.write(json!({"op": "patch", "patch": patch})).await;
    let put = json!({"op": "put", "contact": {"name": "Ada King", "groups": ["crew"]}});
    let result = ada.edit(put, &version, 0).await;
    assert_eq!(
        result["later"].as_array().map(Vec::len),
        Some(3),
        "{result}"
    );
    let value = ada.value().await;
    assert_eq!(
        json!(["name", "note", "title", "groups"].map(|field| &value[field])),
        json!(["Ada King", null, "Cook", ["choir", "crew"]])
    );
    assert_eq!(value["phones"][0]["number"], "1");
}

#[tokio::test]
async fn a_put_without_a_version_does_not_undo_a_later_deletion() {
    let node = TestNode::start_api().await;
    let ada = Item::new(&node, "contacts");
    let put = json!({"op": "put", "contact": {"name": "Ada"}});
    assert!(ada.write(put.clone()).await && ada.write(json!({"op": "delete"})).await);
    assert_eq!(ada.edit(put, &Value::Null, HOUR_MS).await["status"], "gone");
}

#[tokio::test]
async fn an_edit_in_the_words_of_0_5_is_rejected_and_changes_nothing() {
    let node = TestNode::start_api().await;
    let set = json!({"op": "put", "members": ["a", "b"]});
    for (collection, before, edit) in [
        (
            "maps",
            json!({"op": "put", "fields": {"a": 1}}),
            json!({"op": "remove"}),
        ),
        (
            "counters",
            json!({"op": "increment"}),
            json!({"op": "decrement", "by": 3}),
        ),
        ("sets", set, json!({"op": "remove", "member": "a"})),
    ] {
        let item = Item::new(&node, collection);
        assert!(item.write(before).await);
        let value = item.value().await;
        let result = item.edit(edit, &item.version().await, 0).await;
        assert_eq!(result["status"], "rejected", "{result}");
        assert_eq!(item.value().await, value);
    }
}

#[tokio::test]
async fn a_removal_from_a_set_waits_for_the_addition_that_its_client_had_read() {
    let start = || TestNode::start_api().service(|options| options.token_wait = Duration::ZERO);
    let (near, far) = (start().await, start().await);
    let read = Item::new(&near, "sets");
    assert!(
        read.write(json!({"op": "put", "members": ["a", "b"]}))
            .await
    );
    let version = read.version().await;
    let item = Item { node: &far, ..read };
    let removal = json!({"op": "patch", "patch": {"remove": ["a"]}});
    assert_eq!(
        item.edit(removal.clone(), &version, 0).await["status"],
        "behind"
    );
    far.pull(&near).await;
    assert_eq!(item.edit(removal, &version, 0).await["status"], "applied");
    assert_eq!(item.value().await["items"], json!(["b"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_stores_a_group_whole_and_once_and_lists_the_changes()
-> Result<(), Box<dyn Error>> {
    let node = grapevine::Node::builder("till").temporary().start().await?;
    let client = node.client();
    let query = ChangesQuery::default();
    client.kv().add("earlier", 1).await?;
    let position = client.changes(&query, None).await?.token;
    let count = json!({"collection": "counters", "op": "increment", "key": "tea", "by": -2});
    let receipt = json!({"collection": "maps", "op": "put", "key": "r/1", "fields": {"tea": 2}});
    let sale = edit_group([count.clone(), receipt])?;
    for status in ["applied", "already_there"] {
        assert!(
            client
                .merge(&sale)
                .await?
                .iter()
                .all(|result| result.status == status)
        );
    }
    let mut delete = json!({"collection": "maps", "op": "delete", "key": "r/1"});
    assert!(client.merge(&edit_group([count, delete.clone()])?).await?[0].is_refused());
    assert_eq!(client.counters().get("tea").await?.value.value, -2);
    let page = client.changes(&query, Some(&position)).await?;
    assert_eq!(page.items.len(), 2);
    delete["version"] = json!(client.maps().get("r/1").await?.ok_or("no receipt")?.version);
    client.merge(&edit_group([delete])?).await?;
    assert!(client.changes(&query, Some(&page.token)).await?.items[0].deleted);
    let listed = client
        .kv()
        .list("")
        .next()
        .await?
        .map(|entry| entry.version);
    assert_eq!(
        listed,
        client.kv().get("earlier").await?.ok_or("no value")?.version
    );
    Ok(())
}
