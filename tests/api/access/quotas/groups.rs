//! A node stores a user's group of offline edits whole, or not at all.

use serde_json::{Value, json};
use uuid::Uuid;

use super::{KIB, Site};
use crate::support::{
    nodes::TestCluster,
    responses::{expect, send},
};

fn with(mut edit: Value, name: &str, value: impl Into<Value>) -> Value {
    edit[name] = value.into();
    edit
}

fn group(edits: &[Value]) -> Vec<Value> {
    let name = Uuid::now_v7().to_string();
    let named = |edit: &Value| with(edit.clone(), "group", name.as_str());
    edits.iter().map(named).collect()
}

fn put(site: &Site, key: &str, bytes: usize) -> Value {
    with(site.edit("kv", "put", key), "text", "x".repeat(bytes))
}

fn patch(site: &Site, key: &str, status: &str) -> Value {
    with(
        site.edit("maps", "patch", key),
        "patch",
        json!({"status": status}),
    )
}

async fn read(site: &Site, collection: &str, key: &str, status: u16) -> Value {
    let path = format!("/v1/{collection}/{}", key.replace('/', "%2F"));
    expect(send(site.request("GET", &path)).await, status).await
}

async fn check_refusals_and_repeats(site: &Site) {
    assert_eq!(
        site.merge(&[patch(site, "ann/{a}old", "open")]).await,
        ["applied"]
    );
    let valid = [
        patch(site, "ann/{a}new", "open"),
        site.edit("counters", "increment", "ann/{a}count"),
        patch(site, "ann/{a}new", "done"),
    ];
    let part = format!("ann/{{a}}new/~files/{}/000000", Uuid::now_v7());
    for (edit, status) in [
        (put(site, "bob/{a}", 1), "rejected"),
        (site.edit("kv", "rename", "ann/{a}"), "rejected"),
        (put(site, &part, 1), "rejected"),
        (site.edit("maps", "delete", "ann/{a}old"), "rejected"),
        (with(put(site, "ann/{a}", 1), "at", 1_000), "too_old"),
        (put(site, "ann/{a}", 20 * KIB), "over_quota"),
    ] {
        let edits = group(&[valid.to_vec(), vec![edit]].concat());
        assert_eq!(site.merge(&edits).await, [status; 4]);
        read(site, "maps", "ann/{a}new", 404).await;
    }
    let mut interrupted = group(&valid);
    interrupted[1] = put(site, "ann/{a}between", 1);
    assert_eq!(
        site.merge(&interrupted).await,
        ["rejected", "applied", "rejected"]
    );

    let edits = [group(&valid), vec![patch(site, "ann/{a}new", "paid")]].concat();
    assert_eq!(site.merge(&edits).await, ["applied"; 4]);
    assert_eq!(site.merge(&edits).await, ["already_there"; 4]);
    assert_eq!(
        read(site, "counters", "ann/{a}count", 200).await["value"],
        1
    );
    let map = read(site, "maps", "ann/{a}new", 200).await;
    assert_eq!(map["status"], "paid");
    let conflicts = send(site.request("GET", "/v1/maps/ann%2F{a}new/conflicts")).await;
    assert_eq!(expect(conflicts, 200).await["items"], json!([]));

    let earlier = site.node.service().local.now_ms() - 60_000;
    let loser = with(put(site, "ann/{a}between", 2), "at", earlier);
    let edits = group(&[loser, put(site, "ann/{a}other", 1)]);
    assert_eq!(site.merge(&edits).await, ["lost", "applied"]);
}

async fn check_that_no_edit_overtakes_a_group(site: &Site) {
    let unknown = Uuid::now_v7().to_string();
    for (edit, status) in [
        (put(site, "ann/{a}1", 20 * KIB), "over_quota"),
        (with(put(site, "ann/{a}1", 1), "follows", unknown), "behind"),
    ] {
        let edits = [
            group(&[put(site, "ann/{a}2", 1), edit]),
            group(&[put(site, "ann/{a}3", 1), put(site, "ann/{a}2", 2)]),
            vec![
                put(site, "ann/{a}3", 2),
                put(site, &format!("ann/{status}"), 1),
            ],
        ];
        let statuses = site.merge(&edits.concat()).await;
        assert_eq!(
            statuses,
            [status, status, status, status, status, "applied"]
        );
    }
}

/// Returns the statuses of a group whose keys have different hash tags.
async fn check_groups(site: Site) -> Vec<Value> {
    site.set_quota("ann/", 16 * KIB).await;
    check_refusals_and_repeats(&site).await;
    check_that_no_edit_overtakes_a_group(&site).await;
    let edits = group(&[put(&site, "ann/{b}", 1), put(&site, "team/{c}", 1)]);
    let statuses = site.merge(&edits).await;
    site.close().await;
    statuses
}

#[tokio::test]
async fn a_group_is_stored_whole_and_once_or_not_at_all() {
    assert_eq!(check_groups(Site::start().await).await, ["applied"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_layout_a_group_also_needs_one_hash_tag() {
    let cluster = TestCluster::new();
    let gateway = cluster.start("gateway", &[]).secret().sharded(1, 1).await;
    let site = Site::new(gateway, cluster).await;
    assert_eq!(check_groups(site).await, ["rejected"; 2]);
}
