//! Lists of maps with a filter, an order or a count.

use grapevine_model::map::{FieldFilter, index_term};
use reqwest::Response;
use serde_json::{Value, json};

use crate::{
    access::world::token_of,
    support::{
        nodes::{TestCluster, TestNode, all_equal},
        responses::{expect, expect_problem, send},
        wait::eventually,
    },
};

/// The JavaScript tests read them too.
fn cases() -> Value {
    let text = include_str!("../../../clients/javascript/tests/filter_cases.json");
    serde_json::from_str(text).expect("the cases are JSON")
}

fn array(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

async fn put(node: &TestNode, records: impl Iterator<Item = (String, Value)>) {
    let write =
        |(key, fields)| json!({"collection": "maps", "op": "put", "key": key, "fields": fields});
    let batch = json!({"writes": records.map(write).collect::<Vec<_>>()});
    expect(node.json("POST", "/v1/batch", &batch).await, 200).await;
}

/// Stores a schema for `o/`, and builds its indexes on all nodes.
async fn put_schema(node: &TestNode) {
    put_schema_on(node, &node.replicas).await;
}

async fn put_schema_on(node: &TestNode, replicas: &[TestNode]) {
    let schema = json!({"x-indexes": ["a", "b", "a.b"], "required": ["a"]});
    let response = node.json("PUT", "/v1/schemas/o%2F", &schema).await;
    assert_eq!(response.status(), 204);
    for store in replicas.iter().chain([node]).map(TestNode::store) {
        eventually("the indexes", || async {
            while store.update_indexes().await.expect("the store works") {}
            let snapshot = store.snapshot();
            let is_ready = |field| snapshot.state().indexes().is_ready("o/", field);
            ["a", "b", "a.b"].into_iter().all(is_ready).then_some(())
        })
        .await;
    }
}

/// A node, and the access token for it.
struct Lister<'a>(&'a TestNode, Option<String>);

impl Lister<'_> {
    async fn get(&self, path: &str) -> Response {
        let mut request = self.0.request("GET", path);
        if let Some(token) = &self.1 {
            request = request.bearer_auth(token);
        }
        send(request).await
    }

    async fn page(&self, query: &str) -> Value {
        expect(self.get(&format!("/v1/maps?prefix=o/&{query}")).await, 200).await
    }

    /// Returns the keys after the cursor `next`, without their prefix.
    async fn keys_after(&self, query: &str, mut next: Option<String>) -> Vec<String> {
        let mut keys = Vec::new();
        loop {
            let cursor = next.map_or_else(String::new, |next| format!("&cursor={next}"));
            let page = self.page(&format!("{query}{cursor}")).await;
            keys.extend(
                array(&page["items"])
                    .iter()
                    .map(|item| text(&item["key"]).split_off(2)),
            );
            next = page["next"].as_str().map(str::to_owned);
            if next.is_none() {
                return keys;
            }
        }
    }

    /// Checks the keys of all pages, in both directions.
    async fn check(&self, query: &str, expected: &str) {
        assert_eq!(
            self.keys_after(query, None).await.join(" "),
            expected,
            "{query}"
        );
        let mut keys = self
            .keys_after(&format!("{query}&descending=true"), None)
            .await;
        keys.reverse();
        assert_eq!(keys.join(" "), expected, "descending {query}");
    }

    /// Returns the number of index rows and scanned maps that all queries have read.
    async fn reads(&self) -> u64 {
        let metrics = self.get("/metrics").await.text().await.expect("a text");
        let count = |name| {
            let name = format!("grapevine_query_{name}_total ");
            let value = metrics.lines().find_map(|line| line.strip_prefix(&name));
            value.expect("the metric").parse::<u64>().expect("a count")
        };
        count("index_rows") + count("scanned_maps")
    }
}

#[test]
fn values_sort_as_in_the_shared_cases() {
    for pair in array(&cases()["ascending"]).windows(2) {
        assert!(index_term(&pair[0]) < index_term(&pair[1]), "{pair:?}");
    }
}

#[test]
fn filters_match_json_as_in_the_shared_cases() {
    let cases = cases();
    for case in array(&cases["filters"]) {
        let filter = FieldFilter::parse(&case[0].to_string()).expect("it is valid");
        for (key, record) in cases["records"].as_object().expect("records") {
            assert_eq!(
                filter.matches_json(record),
                text(&case[1]).contains(key),
                "{case} {key}"
            );
        }
    }
    for filter in array(&cases["refused"]) {
        assert!(FieldFilter::parse(&filter.to_string()).is_err(), "{filter}");
    }
}

async fn check_shared_cases(node: &TestNode) {
    let cases = cases();
    let records = cases["records"].as_object().expect("records").iter();
    put(
        node,
        records.map(|(key, fields)| (format!("o/{key}"), fields.clone())),
    )
    .await;
    let lister = Lister(node, None);
    let check_all = async || {
        for case in array(&cases["filters"]) {
            let query = format!("where={}&limit=3", case[0]);
            let expected = text(&case[1]);
            lister.check(&query, &expected).await;
            let page = lister.page(&format!("{query}&count=true")).await;
            assert_eq!(page["count"], expected.split_whitespace().count());
        }
    };
    check_all().await;
    expect_problem(
        node.get("/v1/maps?prefix=o/&order=a").await,
        400,
        Some("order"),
    )
    .await;
    expect_problem(node.get("/v1/maps?where=a").await, 400, Some("where")).await;
    let numbers = r#"where={"a":{"gte":0}}&limit=1"#;
    let cursor = text(&lister.page(numbers).await["next"]);

    put_schema(node).await;
    check_all().await;
    let other_order = format!("/v1/maps?prefix=o/&order=a&cursor={cursor}");
    expect_problem(node.get(&other_order).await, 400, Some("cursor")).await;
    assert_eq!(
        lister.keys_after(numbers, Some(cursor)).await,
        ["one", "zero"]
    );
    lister
        .check(
            "order=a&limit=2",
            "dotted false zero one large text array nested",
        )
        .await;
    lister
        .check(&format!("{numbers}&order=b"), "large zero one")
        .await;
    lister.check("invalid=true", "dotted").await;
    assert_eq!(lister.page("").await["items"][1]["errors"][0]["path"], "/a");
}

#[tokio::test]
async fn results_and_cursors_are_the_same_with_and_without_an_index() {
    check_shared_cases(&TestNode::start_api().await).await;
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn results_are_the_same_with_a_layout() {
    check_shared_cases(&TestNode::start_api().sharded(2, 1).await).await;
}

#[tokio::test]
async fn one_replica_with_a_ready_index_is_enough_for_an_order() {
    let node = TestNode::start_api().sharded(2, 2).await;
    put(
        &node,
        (0..6).map(|key: i32| (format!("o/{key}"), json!({"a": -key}))),
    )
    .await;
    all_equal(&[&node.replicas[0], &node.replicas[1]]).await;
    put_schema_on(&node, &node.replicas[1..]).await;
    let lister = Lister(&node, None);
    lister.check("order=a&limit=4", "5 4 3 2 1 0").await;
    lister.check(r#"where={"a":{"lt":-2}}"#, "3 4 5").await;
}

#[tokio::test]
async fn long_strings_sort_by_all_their_bytes() {
    let node = TestNode::start_api().await;
    put_schema(&node).await;
    let lengths = [3_000, 2_000, 1_000, 300, 257, 256, 255]
        .into_iter()
        .enumerate();
    put(
        &node,
        lengths.map(|(key, length)| (format!("o/{key}"), json!({"a": "x".repeat(length)}))),
    )
    .await;
    let lister = Lister(&node, None);
    lister.check("order=a&limit=1", "6 5 4 3 2 1 0").await;
    let query = "order=a&limit=1&descending=true";
    let cursor = text(&lister.page(query).await["next"]);
    node.delete("/v1/maps/o%2F0").await;
    assert_eq!(
        lister.keys_after(query, Some(cursor)).await.join(" "),
        "1 2 3 4 5 6"
    );
}

#[tokio::test]
async fn a_query_reads_only_the_rows_that_it_needs_and_may_read() {
    let site = TestCluster::new();
    let node = site.start("alone", &[]).secret().await;
    put_schema(&node).await;
    put(
        &node,
        (0..300).map(|a| (format!("o/bob/{a}"), json!({"a": a, "b": 0, "c": a % 100}))),
    )
    .await;
    let own = [("ann/1", 900), ("ann-2", 700), ("ann/3", -1)].into_iter();
    put(
        &node,
        own.map(|(key, a)| (format!("o/{key}"), json!({"a": a, "b": 0}))),
    )
    .await;
    let first = send(node.request("POST", "/v1/tokens/first")).await;
    let secret = token_of(&expect(first, 201).await);
    let user = async |prefixes: Vec<String>| {
        let right = |prefix| json!({"role": "read", "collection": "maps", "prefix": prefix});
        let draft = json!({"rights": prefixes.into_iter().map(right).collect::<Vec<_>>()});
        let request = node.request("POST", "/v1/tokens").bearer_auth(&secret);
        Lister(
            &node,
            Some(token_of(
                &expect(send(request.json(&draft)).await, 201).await,
            )),
        )
    };
    let admin = Lister(&node, Some(secret.clone()));
    admin.check(r#"where={"a":7}"#, "bob/7").await;
    admin
        .check(r#"where={"a":{"gt":800}}&order=b"#, "ann/1")
        .await;
    let foreign_cursor = text(&admin.page("order=a&limit=3").await["next"]);
    assert_eq!(admin.reads().await, 8);

    let ann = user(vec!["o/ann/".into(), "o/ann-".into()]).await;
    ann.check("order=a&limit=2", "ann/3 ann-2 ann/1").await;
    ann.check(r#"where={"a":{"gt":0},"b":0}"#, "ann-2 ann/1")
        .await;
    assert_eq!(
        ann.keys_after("order=a", Some(foreign_cursor)).await,
        ["ann-2", "ann/1"]
    );
    assert!(admin.reads().await < 40);

    // So many ranges leave each a budget of fewer than 300 maps.
    let empty_folders = (0..99).map(|folder| format!("o/{folder}/"));
    let bob = user(empty_folders.chain(["o/bob/".into()]).collect()).await;
    let query = r#"where={"c":50}&order=a"#;
    assert_eq!(array(&bob.page(query).await["items"]).len(), 2);
    bob.check(query, "bob/50 bob/150 bob/250").await;
    node.shutdown().await;
}
