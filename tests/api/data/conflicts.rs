//! Conflicts: one list for maps and contacts, and how those of a map are settled.

use reqwest::RequestBuilder;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    access::world::{World, token_of},
    support::responses::{etag, expect, expect_problem, send},
};

/// A node, and the access token with which the requests are sent.
struct Api {
    world: World,
    token: String,
}

impl Api {
    async fn start() -> Self {
        let world = World::set(|_| {}).await;
        let token = world.first().await;
        Self { world, token }
    }

    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        self.world.request(0, &self.token, method, path)
    }

    async fn call(&self, method: &str, path: &str) -> Value {
        expect(send(self.request(method, path)).await, 200).await
    }

    /// Creates an item. Then an earlier offline edit arrives, which loses.
    async fn conflict(&self, collection: &str, key: &str, winner: Value, lost: Value) {
        let put = self.request("PUT", &format!("/v1/{collection}/{key}"));
        expect(send(put.json(&winner)).await, 201).await;
        self.edit_late(collection, key, lost).await;
    }

    /// Sends an offline edit that was made a minute ago.
    async fn edit_late(&self, collection: &str, key: &str, patch: Value) {
        let edit = json!({"id": Uuid::now_v7(), "at": "2020-01-01T00:00:00Z",
            "collection": collection, "key": key, "op": "patch", "patch": patch});
        let edits = json!({"now": "2020-01-01T00:01:00Z", "edits": [edit]});
        let merge = self.request("POST", "/v1/merge").json(&edits);
        expect(send(merge).await, 200).await;
    }

    /// Gives one conflict each to the contact `az` and the maps `a`, `ab` and `b`.
    async fn seed(&self) {
        for (collection, key) in [
            ("maps", "b"),
            ("maps", "ab"),
            ("maps", "a"),
            ("contacts", "az"),
        ] {
            let winner = json!({"name": "Ada", "note": "new"});
            let lost = json!({"note": "old"});
            self.conflict(collection, key, winner, lost).await;
        }
    }

    /// Returns `member` of each conflict, from all pages. `path` has a query.
    async fn list(&self, path: &str, member: &str) -> Vec<Value> {
        let mut values = Vec::new();
        let mut page = self.call("GET", path).await;
        loop {
            let items = page["items"].as_array().expect("a list");
            values.extend(items.iter().map(|item| item[member].clone()));
            let Some(next) = page["next"].as_str() else {
                return values;
            };
            page = self.call("GET", &format!("{path}&cursor={next}")).await;
        }
    }

    async fn send(&self, method: &str, path: &str, body: &Value) {
        let response = send(self.request(method, path).json(body)).await;
        assert!(
            response.status().is_success(),
            "{method} {path}: {response:?}"
        );
    }

    /// Returns the values that have lost in an item, such as `maps/a`, as sorted texts.
    async fn lost(&self, item: &str) -> Vec<String> {
        let values = self
            .list(&format!("/v1/{item}/conflicts?limit=1000"), "value")
            .await;
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        let mut texts: Vec<_> = values.iter().map(text).collect();
        texts.sort();
        texts
    }

    async fn keys(&self, query: &str) -> Vec<Value> {
        self.list(&format!("/v1/conflicts?{query}"), "key").await
    }
}

fn settle_path(conflict: &Value, action: &str) -> String {
    let key = conflict["key"].as_str().expect("a key");
    let id = conflict["id"].as_str().expect("an id");
    format!("/v1/maps/{key}/conflicts/{id}/{action}")
}

#[tokio::test]
async fn one_list_has_the_conflicts_of_contacts_and_then_of_maps() {
    let api = Api::start().await;
    api.seed().await;
    for query in ["limit=1", "limit=2", "limit=100"] {
        assert_eq!(api.keys(query).await, ["az", "a", "ab", "b"]);
    }
    assert_eq!(api.keys("prefix=a&limit=1").await, ["az", "a", "ab"]);
    assert_eq!(api.keys("collection=contacts").await, ["az"]);
    assert_eq!(api.keys("collection=maps&prefix=b").await, ["b"]);
    for name in ["kv", "counters", "sets", "topics"] {
        assert_eq!(
            api.keys(&format!("collection={name}")).await,
            [] as [serde_json::Value; 0]
        );
    }
    let all = api.call("GET", "/v1/conflicts").await;
    for (index, collection, key) in [(0_usize, "contacts", "az"), (1, "maps", "a")] {
        let conflict = &all["items"][index];
        assert_eq!(conflict["collection"], collection);
        assert_eq!(conflict["field"], "note");
        assert_eq!(conflict["value"], "old");
        assert_eq!(conflict["shown"]["value"], "new");
        let path = format!("/v1/{collection}/{key}/conflicts");
        assert_eq!(api.call("GET", &path).await["items"], json!([conflict]));
    }
    for (path, status, field) in [
        ("/v1/conflicts?collection=tokens", 400, Some("collection")),
        ("/v1/conflicts?cursor=01f23a", 400, Some("cursor")),
        ("/v1/maps/missing/conflicts", 404, None),
    ] {
        expect_problem(send(api.request("GET", path)).await, status, field).await;
    }
    api.world.close().await;
}

#[tokio::test]
async fn a_limited_token_lists_only_its_own_conflicts() {
    let mut api = Api::start().await;
    api.seed().await;
    let admin = api.token.clone();
    for (collection, limit, text, keys) in [
        ("maps", "prefix", "", vec!["a", "ab", "b"]),
        ("maps", "prefix", "a*", vec!["a", "ab"]),
        ("maps", "key", "a", vec!["a"]),
        ("contacts", "prefix", "a*", vec!["az"]),
        ("kv", "prefix", "", vec![]),
    ] {
        let draft = json!({"role": "read", "collection": collection, limit: text});
        api.token = token_of(&api.world.token(&admin, draft).await);
        assert_eq!(api.keys("limit=1").await, keys);
        assert_eq!(api.keys("prefix=c").await, [] as [serde_json::Value; 0]);
        let other = api.request("GET", "/v1/conflicts?collection=sets");
        expect(send(other).await, 403).await;
    }
    api.world.close().await;
}

#[tokio::test]
async fn a_cursor_fits_the_longest_names_and_outlives_its_conflict() {
    let api = Api::start().await;
    let key = "k".repeat(1_024);
    let fields = |value: &str| -> Value {
        (0..3)
            .map(|number| (format!("{number:01024}"), value))
            .collect()
    };
    api.conflict("maps", &key, fields("new"), fields("old"))
        .await;
    let ids = api.list("/v1/conflicts?limit=100", "id").await;
    assert_eq!(ids.len(), 3);
    let path = format!("/v1/maps/{key}/conflicts?limit=1");
    assert_eq!(api.list(&path, "id").await, ids);
    let first = api.call("GET", "/v1/conflicts?limit=1").await;
    let dismiss = settle_path(&first["items"][0], "dismiss");
    api.call("POST", &dismiss).await;
    let next = first["next"].as_str().expect("a cursor");
    let rest = format!("/v1/conflicts?cursor={next}");
    assert_eq!(api.list(&rest, "id").await, ids[1..]);
    api.world.close().await;
}

#[tokio::test]
async fn settling_obeys_conditions_and_keeps_the_lifetime() {
    let api = Api::start().await;
    for (action, expected) in [("choose", 5), ("dismiss", 11)] {
        api.conflict("maps", action, json!({"n": 10}), json!({"n": 5}))
            .await;
        let map = format!("/v1/maps/{action}");
        let increment = json!({"writes": [
            {"collection": "maps", "key": action, "op": "increment", "field": "n", "ttl": "1h"},
        ]});
        send(api.request("POST", "/v1/batch").json(&increment)).await;
        let before = send(api.request("GET", &map)).await;
        let page = api.call("GET", "/v1/conflicts").await;
        assert_eq!(page["items"][0]["shown"]["value"], 11);
        let path = settle_path(&page["items"][0], action);
        let settle = || api.request("POST", &path);
        let refused = send(settle().header("if-none-match", "*")).await;
        expect(refused, 412).await;
        let after = send(settle().header("if-match", etag(&before))).await;
        assert_eq!(
            after.headers()["grapevine-expires"],
            before.headers()["grapevine-expires"]
        );
        assert_eq!(expect(after, 200).await, json!({"n": expected}));
        assert_eq!(
            api.keys("collection=maps").await,
            [] as [serde_json::Value; 0]
        );
        expect_problem(send(settle()).await, 404, None).await;
    }
    api.world.close().await;
}

#[tokio::test]
async fn a_put_settles_only_what_it_changes_and_a_patch_all_that_it_names() {
    let api = Api::start().await;
    for collection in ["maps", "contacts"] {
        let mut record = json!({"name": "Ada", "note": "new", "title": "Cook"});
        let lost = json!({"note": "old", "title": "Mate"});
        api.conflict(collection, "a", record.clone(), lost).await;
        let item = format!("{collection}/a");
        let path = format!("/v1/{item}");
        record["name"] = "Ada King".into();
        api.send("PUT", &path, &record).await;
        assert_eq!(api.lost(&item).await, ["Mate", "old"]);
        record["title"] = "Pilot".into();
        api.send("PUT", &path, &record).await;
        assert_eq!(api.lost(&item).await, ["old"]);
        api.send("PATCH", &path, &json!({"note": "new"})).await;
        assert_eq!(api.lost(&item).await, [""; 0]);
    }
    api.world.close().await;
}

#[tokio::test]
async fn the_conflicts_that_a_put_keeps_expire_with_the_map() {
    let api = Api::start().await;
    let record = json!({"note": "new"});
    api.conflict("maps", "a", record.clone(), json!({"note": "old"}))
        .await;
    api.send("PUT", "/v1/maps/a?ttl=1h", &record).await;
    assert_eq!(api.lost("maps/a").await, ["old"]);
    let page = api.call("GET", "/v1/maps").await;
    assert!(page["items"][0]["expires_at"].is_string(), "{page}");
    api.world.close().await;
}

#[tokio::test]
async fn a_path_keeps_its_newest_hundred_conflicts() {
    let api = Api::start().await;
    for collection in ["maps", "contacts"] {
        let item = format!("{collection}/a");
        api.send("PUT", &format!("/v1/{item}"), &json!({"name": "Ada"}))
            .await;
        let edit = |number: usize| {
            json!({"id": Uuid::from_u128((number as u128 + 1) << 96), "at": number * 60_000,
                "collection": collection, "key": "a", "op": "patch",
                "patch": {"note": format!("{number:03}")}})
        };
        for number in 0..110 {
            // A minute lies between two edits, so the delays of the requests do not order them.
            let edits = json!({"now": 110 * 60_000, "edits": [edit(number)]});
            api.send("POST", "/v1/merge", &edits).await;
        }
        let newest: Vec<_> = (9..109).map(|number| format!("{number:03}")).collect();
        assert_eq!(api.lost(&item).await, newest);
    }
    api.world.close().await;
}

#[tokio::test]
async fn the_conflicts_of_a_contact_come_back_from_the_trash() {
    let api = Api::start().await;
    let record = json!({"name": "Ada", "note": "new"});
    api.conflict("contacts", "a", record.clone(), json!({"note": "old"}))
        .await;
    let before = api.call("GET", "/v1/contacts/a/conflicts").await;
    for action in ["restore", "undo", "restore"] {
        expect(send(api.request("DELETE", "/v1/contacts/a")).await, 204).await;
        assert_eq!(api.keys("limit=9").await, [] as [serde_json::Value; 0]);
        api.call("POST", &format!("/v1/contacts/a/{action}")).await;
        let after = api.call("GET", "/v1/conflicts").await;
        assert_eq!(api.lost("contacts/a").await, ["old"]);
        assert_eq!(after["items"][0]["at"], before["items"][0]["at"]);
    }
    expect(send(api.request("DELETE", "/v1/contacts/a")).await, 204).await;
    api.send("PUT", "/v1/contacts/a", &record).await;
    assert_eq!(
        api.lost("contacts/a").await,
        [""; 0],
        "this is a new contact"
    );
    api.world.close().await;
}

#[tokio::test]
async fn the_conflicts_of_a_contact_go_into_a_merge_and_come_back() {
    let api = Api::start().await;
    for key in ["a", "b"] {
        let record = json!({"name": "Ada", "note": key});
        api.conflict(
            "contacts",
            key,
            record,
            json!({"note": format!("old {key}")}),
        )
        .await;
    }
    let phone = |number| json!({"phones": {"p": {"number": number}}});
    api.send("PATCH", "/v1/contacts/b", &phone("111")).await;
    api.edit_late("contacts", "b", phone("222")).await;
    let of_b = api.lost("contacts/b").await;
    api.call("POST", "/v1/contacts/a/merge/b").await;
    assert_eq!(api.lost("contacts/a").await, ["old a", &of_b[0], &of_b[1]]);
    let shown = api.list("/v1/conflicts?limit=9", "shown").await;
    assert!(
        shown.iter().any(|shown| shown["value"]["number"] == "111"),
        "{shown:?}"
    );
    api.call("POST", "/v1/contacts/a/undo").await;
    assert_eq!(api.lost("contacts/a").await, ["old a"]);
    assert_eq!(api.lost("contacts/b").await, of_b);
    api.world.close().await;
}
