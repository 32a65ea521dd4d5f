//! Two nodes have a random history. After each step, a query must return what a scan finds.

use std::{cmp::Ordering, collections::BTreeSet, convert::Infallible, time::Duration};

use grapevine_crdt::raw::{OrMapView, VersionVector};
use grapevine_model::{
    Claim, Collection, KeyRanges, Op, PartitionId, RejoinBuilder, RejoinCause, Transition,
    map::{FieldFilter, Map, MapEdit},
};
use grapevine_store::{ChangesCursor, DeltaBudget, Selection, WriteMode, read_changes, read_state};
use grapevine_util::clock::WallClock as _;
use rand::{RngExt as _, SeedableRng as _, rngs::Xoshiro256PlusPlus as Rng};
use reqwest::Url;
use serde_json::{Value, json};

use super::fixture::{TestResult, assert_sound, define, finish_builds, map_id, patch};
use crate::support::{
    nodes::{Kind, TestCluster, TestNode},
    responses::expect,
};

/// The hash tag puts all of them into one partition. They are sorted.
const KEYS: [&str; 5] = [
    "u/an/{t}",
    "u/ann/o/{t}1",
    "u/ann/o/{t}2",
    "u/ann/{t}",
    "u/bob/{t}",
];
const PREFIXES: [&str; 5] = ["u/", "u/", "u/an", "u/ann/", "u/ann/o/"];
const FIELDS: [&str; 2] = ["rank", "site.floor"];
const HOUR_MS: u64 = 3_600_000;
const ONE_PAGE: DeltaBudget = DeltaBudget {
    entities: usize::MAX,
    bytes: usize::MAX,
};

fn partition() -> PartitionId {
    map_id(KEYS[0]).partition()
}

fn pick<T: Clone>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.random_range(0..items.len())].clone()
}

fn scalar(rng: &mut Rng) -> Value {
    let long = |end: &str| "x".repeat(300) + end;
    let values = match rng.random_range(0..4) {
        0 => json!([null, false, true, "", "a", "a\0", "\u{ffff}", "😀"]),
        1 => json!([-1.5, -0.0, 0, 1, 1.0, 2]),
        2 => json!([i64::MIN, u64::MAX - 1, u64::MAX, 1e300]),
        _ => json!([long(""), long("a"), long("b")]),
    };
    pick(rng, values.as_array().expect("an array"))
}

/// The order of values. It does not use the encoding of terms.
fn compare(one: &Value, other: &Value) -> Ordering {
    let rank = |value: &Value| match value {
        Value::Null => 0,
        Value::Bool(flag) => 1 + u8::from(*flag),
        Value::Number(_) => 3,
        Value::String(_) => 4,
        Value::Array(_) | Value::Object(_) => 5,
    };
    let integer = |value: &Value| value.as_number()?.as_i128();
    match (integer(one), integer(other)) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => (rank(one), one.as_f64(), one.as_str())
            .partial_cmp(&(rank(other), other.as_f64(), other.as_str()))
            .expect("JSON has no NaN"),
    }
}

async fn write(node: &TestNode, key: &str, rng: &mut Rng) {
    let now_ms = node.clock.unix_ms();
    // The clock moves by whole hours, so nothing expires between a query and its scan.
    let deadline =
        pick(rng, &[None, Some(1), Some(3)]).map(|halves: u64| now_ms + halves * HOUR_MS / 2);
    let fields = patch(match rng.random_range(0..5) {
        0 => json!({"rank": [1], "site": scalar(rng)}),
        1 => json!({"site": {"floor": scalar(rng)}}),
        _ => json!({"rank": scalar(rng), "site": {"floor": scalar(rng)}}),
    });
    let kind = rng.random_range(0..10);
    let write = node
        .store()
        .write(WriteMode::Queued, map_id(key), move |edit| {
            let map = MapEdit::new(edit.entity, edit.dot, edit.time, now_ms);
            let cells = match kind {
                0 => map.delete(),
                1 => map.expire(deadline),
                2 => map.add("rank", 1).unwrap_or_default().0,
                3 => OrMapView::new(edit.entity).remove_expired(now_ms, edit.dot, edit.time),
                4 | 5 => map.patch(&fields),
                _ => map.put(&fields, deadline),
            };
            Ok::<_, Infallible>((cells, ()))
        });
    write.await.expect("the store writes");
}

async fn apply(node: &TestNode, claim: Claim) {
    node.apply(Op::from_claim(partition(), claim), node.store().clock())
        .await;
}

async fn collect_garbage(node: &TestNode) {
    let snapshot = node.store().snapshot();
    let stable = snapshot.state().partition(partition()).vector.clone();
    let ids = KEYS.map(map_id).into();
    apply(node, Claim::Collect { stable, ids }).await;
}

async fn rejoin(node: &TestNode, peer: &TestNode) -> TestResult {
    let ours = node
        .store()
        .snapshot()
        .state()
        .partition(partition())
        .clone();
    let snapshot = peer.store().snapshot();
    let theirs = snapshot.state().partition(partition());
    let page = read_state(
        &*snapshot,
        (partition(), theirs),
        None,
        &ours.vector,
        None,
        ONE_PAGE,
    )?;
    let mut builder = RejoinBuilder::new(RejoinCause::Evicted);
    let cells = Op {
        entities: builder.add(page.entities),
        ..Op::from_claim(partition(), Claim::Nothing)
    };
    let finish = builder.finish(partition(), page.vector, &page.frontier, &ours.frontier);
    for op in [cells, finish] {
        node.apply(op, peer.store().clock()).await;
    }
    Ok(())
}

/// Merges all cells of `peer`, and returns the transition that would end a bootstrap with them.
async fn copy_all(node: &TestNode, peer: &TestNode, claim: Claim) -> TestResult<Transition> {
    let snapshot = peer.store().snapshot();
    let page = snapshot.delta(partition(), &VersionVector::default(), None, ONE_PAGE)?;
    let op = Op {
        entities: page.entities,
        ..Op::from_claim(partition(), claim)
    };
    node.apply(op, peer.store().clock()).await;
    Ok(Transition::Complete {
        vector: page.vector,
        frontier: page.frontier.unwrap_or_default(),
    })
}

/// Deletes the partition, and fetches it again. One index is built in the middle of that.
async fn move_away_and_back(node: &TestNode, peer: &TestNode) -> TestResult {
    let store = node.store();
    if let Some(replica) = store.replica() {
        store.renew_incarnation(replica);
    }
    define(store, "u/", &FIELDS[..1]).await;
    finish_builds(store).await;
    for transition in [
        Transition::Release(None),
        Transition::Purge,
        Transition::Bootstrap,
    ] {
        apply(node, Claim::Transition(transition)).await;
    }
    let complete = copy_all(node, peer, Claim::Transition(Transition::Page)).await?;
    define(store, "u/", &FIELDS).await;
    finish_builds(store).await;
    apply(node, Claim::Transition(complete)).await;
    Ok(())
}

async fn step(
    cluster: &TestCluster,
    node: &TestNode,
    peer: &TestNode,
    rng: &mut Rng,
) -> TestResult {
    let key = pick(rng, &KEYS);
    match rng.random_range(0..18) {
        0 | 1 => cluster.advance_clock(Duration::from_millis(HOUR_MS)),
        2 => {
            cluster.sync().await;
            collect_garbage(node).await;
        }
        3 => {
            write(peer, key, rng).await;
            collect_garbage(peer).await;
            rejoin(node, peer).await?;
        }
        4 => {
            copy_all(node, peer, Claim::Repair).await?;
            node.pull(peer).await;
        }
        5 => {
            cluster.sync().await;
            write(peer, key, rng).await;
            move_away_and_back(node, peer).await?;
        }
        6 => define(node.store(), "u/*/", &FIELDS[..rng.random_range(0..=2)]).await,
        7..=10 => write(node, key, rng).await,
        _ => {
            write(node, key, rng).await;
            write(peer, key, rng).await;
            node.pull(peer).await;
        }
    }
    Ok(())
}

/// Returns the keys of all pages.
async fn list(node: &TestNode, parameters: &[(&str, &str)]) -> TestResult<Vec<Value>> {
    let first = Url::parse_with_params("http://localhost/?limit=2", parameters)?;
    let mut url = first.clone();
    let mut keys = Vec::new();
    loop {
        let path = format!("/v1/maps?{}", url.query().unwrap_or_default());
        let page = expect(node.get(&path).await, 200).await;
        let items = page["items"].as_array().ok_or("no items")?;
        keys.extend(items.iter().map(|item| item["key"].clone()));
        assert!(keys.len() <= KEYS.len(), "{path}: {keys:?}");
        let Some(cursor) = page["next"].as_str() else {
            return Ok(keys);
        };
        url.clone_from(&first);
        url.query_pairs_mut().append_pair("cursor", cursor);
    }
}

/// Returns the sorted keys of a first download of the maps under `prefix` that match `filter`.
async fn download(node: &TestNode, prefix: &str, filter: &str) -> TestResult<Vec<String>> {
    let filters = format!(r#"{{"{prefix}": {filter}}}"#);
    let parameters = [("collection", "maps"), ("where_by_prefix", &filters)];
    let first = Url::parse_with_params("http://localhost/?limit=2", parameters)?;
    let first = format!("/v1/changes?{}", first.query().unwrap_or_default());
    let mut path = first.clone();
    let mut keys = BTreeSet::new();
    loop {
        let page = expect(node.get(&path).await, 200).await;
        let items = page["items"].as_array().ok_or("no items")?.iter();
        let items = items.filter(|item| !item["value"].is_null());
        keys.extend(items.filter_map(|item| item["key"].as_str().map(str::to_owned)));
        let Some(next) = page["next"].as_str() else {
            keys.retain(|key| key.starts_with(prefix));
            return Ok(Vec::from_iter(keys));
        };
        path = format!("{first}&since={next}");
    }
}

async fn compare_query_with_scan(node: &TestNode, rng: &mut Rng) -> TestResult {
    let prefix = pick(rng, &PREFIXES);
    let order = pick(rng, &[None, Some(FIELDS[0]), Some(FIELDS[1])]);
    let filter = if order.is_some() && rng.random_bool(0.5) {
        json!({})
    } else {
        let operator = pick(rng, &["eq", "eq", "ne", "lt", "lte", "gt", "gte", "in"]);
        let mut value = scalar(rng);
        if operator == "in" {
            value = json!([value, scalar(rng), scalar(rng)]);
        }
        json!({pick(rng, &FIELDS): {operator: value}})
    }
    .to_string();
    let conditions = FieldFilter::parse(&filter)?;
    let mut records = Vec::new();
    let mut count = 0;
    for key in KEYS.into_iter().filter(|key| key.starts_with(prefix)) {
        let entity = node
            .store()
            .snapshot()
            .entity(&map_id(key))?
            .unwrap_or_default();
        let map = Map::read(&entity, node.clock.unix_ms());
        count += usize::from(map.is_some());
        if let Some(map) = map.filter(|map| conditions.matches(map)) {
            records.push((order.map_or(Value::Null, |field| map.value_at(field)), key));
        }
    }
    let page = node
        .get(&format!("/v1/maps?count=true&prefix={prefix}"))
        .await;
    assert_eq!(expect(page, 200).await["count"], count, "{prefix}");
    if order.is_none() {
        let expected: Vec<_> = records.iter().map(|(_, key)| *key).collect();
        assert_eq!(download(node, prefix, &filter).await?, expected, "{filter}");
    }
    records.sort_by(|one, other| compare(&one.0, &other.0));
    let mut parameters = vec![("prefix", prefix), ("where", filter.as_str())];
    parameters.extend(order.map(|field| ("order", field)));
    if rng.random_bool(0.5) {
        parameters.push(("descending", "true"));
        records.reverse();
    }
    let expected: Vec<_> = records.iter().map(|(_, key)| json!(key)).collect();
    assert_eq!(
        list(node, &parameters).await?,
        expected,
        "{parameters:?} of {records:?}"
    );
    Ok(())
}

/// `INDEX_SEEDS=100` runs more histories.
#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_query_equals_a_scan_after_merges_expiry_garbage_collection_and_rejoins() -> TestResult {
    for seed in 0..std::env::var("INDEX_SEEDS").map_or(Ok(1), |text| text.parse::<u64>())? {
        eprintln!("seed {seed}");
        let rng = &mut Rng::seed_from_u64(seed);
        let cluster = TestCluster::with_nodes(Kind::Api, &["ann", "bob"]).await;
        define(cluster.nodes[0].store(), "u/", &FIELDS).await;
        cluster.sync().await;
        for _ in 0..200 {
            let index: usize = rng.random_range(0..2);
            let node = &cluster.nodes[index];
            step(&cluster, node, &cluster.nodes[1 - index], rng).await?;
            finish_builds(node.store()).await;
            for _ in 0..2 {
                compare_query_with_scan(node, rng).await?;
            }
        }
        for node in &cluster.nodes {
            node.store().close().await;
            assert_sound(node.store().directory());
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_query_finds_the_value_that_an_expiry_reveals() -> TestResult {
    let cluster = TestCluster::with_nodes(Kind::Api, &["ann", "bob"]).await;
    let [ann, bob] = [&cluster.nodes[0], &cluster.nodes[1]];
    define(ann.store(), "u", &FIELDS).await;
    finish_builds(ann.store()).await;
    for (node, rank, ttl_ms) in [(ann, 1, None), (bob, 2, Some(HOUR_MS / 2))] {
        node.store().observe(ann.store().clock());
        let now_ms = node.clock.unix_ms();
        let write = node
            .store()
            .write(WriteMode::Queued, map_id("u1"), move |edit| {
                let map = MapEdit::new(edit.entity, edit.dot, edit.time, now_ms);
                let deadline = ttl_ms.map(|ttl_ms| now_ms + ttl_ms);
                Ok::<_, Infallible>((map.put(&patch(json!({"rank": rank})), deadline), ()))
            });
        write.await.expect("the store writes");
    }
    ann.pull(bob).await;
    for filter in [r#"{"rank":2}"#, r#"{"rank":1}"#] {
        for parameter in [("where", filter), ("order", "rank")] {
            assert_eq!(list(ann, &[("prefix", "u"), parameter]).await?, ["u1"]);
        }
        cluster.advance_clock(Duration::from_millis(HOUR_MS));
    }
    Ok(())
}

#[tokio::test]
async fn a_first_download_reads_only_the_maps_that_an_index_leaves() -> TestResult {
    let cluster = TestCluster::with_nodes(Kind::Api, &["ann"]).await;
    let node = &cluster.nodes[0];
    define(node.store(), "u/", &FIELDS).await;
    finish_builds(node.store()).await;
    for (key, rank) in [("u/a/1", 1), ("u/a/2", 2), ("u/b/1", 1), ("v/2", 2)] {
        let write = node
            .store()
            .write(WriteMode::Queued, map_id(key), move |edit| {
                let map = MapEdit::new(edit.entity, edit.dot, edit.time, 0);
                Ok::<_, Infallible>((map.put(&patch(json!({"rank": rank})), None), ()))
            });
        write.await.expect("the store writes");
    }
    let snapshot = node.store().snapshot();
    let start = ChangesCursor {
        partition: PartitionId::new(0),
        after: None,
        has_same_base: true,
    };
    for (readable, filter, expected) in [
        ("", r#"{"rank": 1}"#, "u/a/1 u/b/1 v/2"),
        ("u/a/", r#"{"rank": {"gt": 1}}"#, "u/a/2"),
        // This range of the index has keys of others, so it is not read.
        ("u/a", r#"{"rank": {"gt": 1}}"#, "u/a/1 u/a/2"),
        ("u/", r#"{"other": 1}"#, "u/a/1 u/a/2 u/b/1"),
    ] {
        let ranges = KeyRanges::with_prefix(Some(Collection::Maps), readable);
        let filters = [("u/".to_owned(), FieldFilter::parse(filter)?)];
        let selection = Selection::filtered(&snapshot, &ranges, &filters, ONE_PAGE)?;
        let page = read_changes(
            &*snapshot,
            snapshot.state(),
            None,
            start,
            ONE_PAGE,
            &selection,
        )?;
        let mut keys: Vec<_> = page.entities.iter().map(|(id, _)| id.key()).collect();
        keys.sort_unstable();
        assert_eq!(keys.join(" "), expected, "{filter} under {readable}");
    }
    Ok(())
}
