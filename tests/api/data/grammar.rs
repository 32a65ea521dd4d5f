//! Every collection follows the grammar in `docs/reference/http.md`. The table says where one
//! differs.

use std::time::Duration;

use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};

use crate::support::{
    nodes::TestNode,
    responses::{body, etag, expect, expect_problem, send},
};

/// A write: its method, the path after the key, and its body. `#` stands for a digit.
type Write = (&'static str, &'static str, &'static str);

struct Collection {
    name: &'static str,
    /// All writes that create a missing item.
    writes: &'static [Write],
    /// A patch of an existing item.
    patch: &'static str,
    key_field: &'static str,
    missing_status: u16,
    /// The statuses of a `PUT` that creates an item, and of one that replaces it.
    put_statuses: [u16; 2],
    has_lifetime: bool,
}

const INCREMENT: Write = ("POST", "/increment", r#"{"by": -#}"#);
const DELETE: Write = ("DELETE", "", "");
const EMPTY_PATCH: Write = ("PATCH", "", "");

const REGULAR: Collection = Collection {
    name: "",
    writes: &[],
    patch: "{}",
    key_field: "key",
    missing_status: 404,
    put_statuses: [201, 200],
    has_lifetime: true,
};

const COLLECTIONS: [Collection; 6] = [
    Collection {
        name: "kv",
        writes: &[("PUT", "", "#"), INCREMENT],
        put_statuses: [204, 204],
        ..REGULAR
    },
    Collection {
        name: "counters",
        writes: &[INCREMENT],
        missing_status: 200,
        ..REGULAR
    },
    Collection {
        name: "maps",
        writes: &[("PUT", "", r#"{"a": #}"#), ("PATCH", "", r#"{"a": #}"#)],
        patch: r#"{"b": null}"#,
        ..REGULAR
    },
    Collection {
        name: "sets",
        writes: &[
            ("PUT", "", r#"{"members": ["m#"]}"#),
            ("PATCH", "", r#"{"add": ["m#"]}"#),
        ],
        patch: r#"{"remove": ["other"]}"#,
        ..REGULAR
    },
    Collection {
        name: "topics",
        writes: &[
            ("PUT", "", r#"{"retain_count": #}"#),
            ("PATCH", "", r#"{"retain_seconds": "1#h"}"#),
        ],
        patch: r#"{"retain_seconds": null}"#,
        has_lifetime: false,
        ..REGULAR
    },
    Collection {
        name: "contacts",
        writes: &[("PUT", "", r#"{"name": "Ada #"}"#)],
        key_field: "id",
        has_lifetime: false,
        ..REGULAR
    },
];

struct Item<'a> {
    server: &'a TestNode,
    path: String,
}

impl<'a> Item<'a> {
    fn new(server: &'a TestNode, collection: &Collection, key: &str) -> Self {
        let path = format!("/v1/{}/{key}", collection.name);
        Self { server, path }
    }

    fn request(&self, (method, suffix, body): Write, digit: u8, query: &str) -> RequestBuilder {
        self.server
            .request(method, &format!("{}{suffix}?{query}", self.path))
            .body(body.replace('#', &digit.to_string()))
    }

    async fn write(&self, write: Write, query: &str) -> Response {
        succeeds(self.request(write, 1, query)).await
    }

    async fn get(&self) -> Response {
        self.server.get(&self.path).await
    }

    async fn deadline(&self) -> Option<String> {
        let response = self.get().await;
        let deadline = response.headers().get("grapevine-expires")?;
        Some(deadline.to_str().expect("it is text").to_owned())
    }
}

async fn succeeds(request: RequestBuilder) -> Response {
    let response = send(request).await;
    assert!(response.status().is_success(), "{response:?}");
    response
}

async fn has_status(request: RequestBuilder, status: u16) {
    let response = send(request).await;
    assert_eq!(response.status(), status, "{response:?}");
}

async fn listed_keys(server: &TestNode, collection: &Collection, query: &str) -> Vec<Value> {
    let page = expect(
        server
            .get(&format!("/v1/{}?{query}", collection.name))
            .await,
        200,
    )
    .await;
    let items = page["items"].as_array().expect("a page has items");
    items
        .iter()
        .map(|item| item[collection.key_field].clone())
        .collect()
}

#[tokio::test]
async fn every_collection_follows_the_grammar() {
    let server = TestNode::start_api().await;
    for collection in &COLLECTIONS {
        check_life_cycle(&server, collection).await;
        check_lists(&server, collection).await;
        for write in collection.writes {
            println!("{} {write:?}", collection.name);
            check_conditions(&server, collection, *write).await;
        }
    }
    server.shutdown().await;
}

#[tokio::test]
async fn every_write_takes_a_lifetime() {
    let server = TestNode::start_api().await;
    for collection in &COLLECTIONS {
        for write in collection.writes {
            println!("{} {write:?}", collection.name);
            check_lifetimes(&server, collection, *write).await;
        }
    }
    server.shutdown().await;
}

async fn check_life_cycle(server: &TestNode, collection: &Collection) {
    let name = collection.name;
    let item = Item::new(server, collection, "cycle");
    let mut watch =
        succeeds(server.request("GET", &format!("/v1/watch?collection={name}&prefix=cycle"))).await;
    assert_eq!(
        item.get().await.status(),
        collection.missing_status,
        "{name}"
    );
    has_status(item.request(DELETE, 0, ""), 204).await;
    let create = collection.writes[0];
    for status in collection.put_statuses {
        has_status(
            item.request(create, 1, ""),
            if create == INCREMENT { 200 } else { status },
        )
        .await;
    }
    let has_change = async {
        let mut events = String::new();
        while !events.contains(r#""deleted":false"#) {
            let chunk = watch
                .chunk()
                .await
                .expect("it is open")
                .expect("it goes on");
            events += &String::from_utf8_lossy(&chunk);
        }
    };
    tokio::time::timeout(Duration::from_secs(60), has_change)
        .await
        .expect("the watcher gets the change");

    let before = expect(item.get().await, 200).await;
    if ["kv", "maps", "topics"].contains(&name) {
        succeeds(server.request("PUT", &item.path).json(&before)).await;
    }
    item.write(("PATCH", "", collection.patch), "").await;
    assert_eq!(
        body(item.get().await).await,
        before,
        "a patch keeps the rest"
    );
    for _ in 0..2 {
        has_status(item.request(DELETE, 0, ""), 204).await;
        assert_eq!(
            item.get().await.status(),
            collection.missing_status,
            "{name}"
        );
    }
}

async fn check_lists(server: &TestNode, collection: &Collection) {
    for key in ["a1", "a2", "b1"] {
        Item::new(server, collection, key)
            .write(collection.writes[0], "")
            .await;
    }
    assert_eq!(
        listed_keys(server, collection, "").await,
        ["a1", "a2", "b1"]
    );
    assert_eq!(listed_keys(server, collection, "limit=1").await, ["a1"]);
    if collection.key_field == "key" {
        assert_eq!(
            listed_keys(server, collection, "prefix=a").await,
            ["a1", "a2"]
        );
    }
    let conflicts = format!("/v1/conflicts?collection={}&prefix=a", collection.name);
    assert_eq!(
        expect(server.get(&conflicts).await, 200).await,
        json!({"items": [], "next": null})
    );
}

async fn check_conditions(server: &TestNode, collection: &Collection, write: Write) {
    let item = Item::new(server, collection, "guarded");
    has_status(item.request(write, 1, "").header("If-Match", "*"), 412).await;
    let first = etag(&succeeds(item.request(write, 1, "").header("If-None-Match", "*")).await);
    has_status(item.request(write, 2, "").header("If-None-Match", "*"), 412).await;
    assert_eq!(etag(&item.get().await), first);
    has_status(
        server
            .request("GET", &item.path)
            .header("If-None-Match", &first),
        304,
    )
    .await;

    let second = etag(&succeeds(item.request(write, 2, "").header("If-Match", &first)).await);
    for stale in [write, ("PATCH", "", collection.patch), DELETE] {
        has_status(item.request(stale, 3, "").header("If-Match", &first), 412).await;
    }
    has_status(item.request(DELETE, 0, "").header("If-Match", &second), 204).await;
    has_status(item.request(DELETE, 0, "").header("If-Match", &second), 412).await;
}

async fn check_lifetimes(server: &TestNode, collection: &Collection, write: Write) {
    let item = Item::new(server, collection, "expiring");
    if !collection.has_lifetime {
        return has_status(item.request(write, 1, "ttl=60"), 400).await;
    }
    for wrong in [
        "ttl=0",
        "ttl=-1",
        "ttl=soon",
        "ttl=101years",
        "initial_ttl=none",
        "ttl=1&initial_ttl=1",
    ] {
        has_status(item.request(write, 1, wrong), 422).await;
    }
    has_status(item.request(EMPTY_PATCH, 0, "ttl=60"), 404).await;

    // Each round is one window of a rate limiter.
    for hour in ["3600", "1h", "3600000ms"] {
        item.write(write, &format!("initial_ttl={hour}")).await;
        let deadline = item.deadline().await.expect("a new item gets the lifetime");
        server.clock.advance(Duration::from_mins(50));
        item.write(write, "initial_ttl=1h").await;
        assert_eq!(item.deadline().await, Some(deadline));
        server.clock.advance(Duration::from_secs(601));
        assert_eq!(
            listed_keys(server, collection, "prefix=expiring").await,
            [] as [serde_json::Value; 0]
        );
    }
    for write in [write, EMPTY_PATCH] {
        item.write(write, "ttl=2h").await;
        let longer = item.deadline().await;
        item.write(write, "ttl=1h").await;
        let shorter = item.deadline().await;
        assert!(shorter.is_some() && shorter < longer);
        item.write(write, "").await;
        let replaces_item = matches!(write, ("PUT", "", _));
        assert_eq!(item.deadline().await, shorter.filter(|_| !replaces_item));
        item.write(write, "ttl=none").await;
        item.write(write, "initial_ttl=1h").await;
        assert_eq!(item.deadline().await, None);
    }
    item.write(DELETE, "").await;
}

#[tokio::test]
async fn only_a_path_that_ends_with_increment_adds_to_a_key() {
    let server = TestNode::start_api().await;
    for (path, key) in [
        ("num", "num"),
        ("a/b", "a/b"),
        ("a/increment", "a/increment"),
        ("c%2Fd", "c/d"),
    ] {
        let response = send(server.request("POST", &format!("/v1/kv/{path}/increment"))).await;
        assert_eq!(expect(response, 200).await, json!({"key": key, "value": 1}));
    }
    for path in ["num", "increment", "num%2Fincrement", "num/decrement"] {
        expect_problem(
            send(server.request("POST", &format!("/v1/kv/{path}"))).await,
            405,
            None,
        )
        .await;
    }
    assert_eq!(
        listed_keys(&server, &COLLECTIONS[0], "prefix=num").await,
        ["num"]
    );
    for wait in ["5", "5s", "500ms"] {
        expect(
            server
                .get(&format!("/v1/counters/c?at-least=0&wait={wait}"))
                .await,
            200,
        )
        .await;
    }
    server.shutdown().await;
}

#[tokio::test]
async fn a_topic_with_more_messages_than_one_commit_takes_is_deleted_alone() {
    let server = TestNode::start_api().await;
    for (topic, count) in [("news", 1_000), ("news", 50), ("new", 1), ("news2", 1)] {
        let message = json!({"author": "ada", "body": "hello"});
        let post = json!({"collection": "topics", "op": "post", "key": topic, "message": message});
        let batch = json!({"writes": vec![post; count]});
        expect(server.json("POST", "/v1/batch", &batch).await, 200).await;
    }
    let retention = json!({"retain_count": 5_000});
    expect(server.json("PUT", "/v1/topics/news", &retention).await, 200).await;
    has_status(server.request("DELETE", "/v1/topics/news"), 204).await;
    has_status(server.request("GET", "/v1/topics/news"), 404).await;
    assert_eq!(
        listed_keys(&server, &COLLECTIONS[4], "").await,
        ["new", "news2"]
    );
    server.shutdown().await;
}
