//! Partitions move to their owners, and the other nodes release them.

use std::{ops::ControlFlow, time::Duration};

use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet};
use grapevine_store::{Rows, Table};

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, close, get, put, put_many},
    shards::apply,
    wait::eventually,
};

const KEYS: usize = 600;
const WAIT: Duration = Duration::from_secs(60);

fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|number| format!("key-{number}"))
}

fn present(node: &TestNode) -> PartitionSet {
    let present = node.store().snapshot().state().present();
    present.intersection(PartitionSet::USER)
}

fn has(node: &TestNode, key: &str) -> bool {
    let id = EntityId::new(Collection::Kv, key).expect("a valid key");
    present(node).contains(id.partition())
}

/// Checks that each key has `value` on exactly `copies` nodes.
fn assert_stored(nodes: &[&TestNode], copies: usize, value: &[u8]) {
    for key in keys() {
        let replicas = nodes.iter().filter(|node| has(node, &key));
        let values: Vec<_> = replicas.map(|node| get(node.store(), &key)).collect();
        assert_eq!(values, vec![Some(value.to_vec()); copies], "{key}");
    }
}

/// Returns the partitions of user data of which a node has rows.
fn with_rows(node: &TestNode) -> PartitionSet {
    let mut partitions = PartitionSet::EMPTY;
    let snapshot = node.store().snapshot();
    let scanned = snapshot.scan(Table::Entities.full_range(), &mut |key, _| {
        partitions.insert(PartitionId::new(key[0]));
        ControlFlow::Continue(())
    });
    scanned.expect("the rows can be read");
    partitions.intersection(PartitionSet::USER)
}

#[tokio::test(flavor = "multi_thread")]
async fn three_shards_keep_only_their_partitions_and_replicate_them() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    put_many(ann.store(), keys(), b"old").await;
    let bob = site.start("bob", &[&ann]).await;
    let cat = site.start("cat", &[&ann]).await;
    let nodes = [&ann, &bob, &cat];
    all_equal(&nodes).await;
    apply(&nodes, &[], 2).await;
    assert_stored(&nodes, 2, b"old");
    eventually("the rows of released partitions deleted", async || {
        let is_purged = |node: &&TestNode| present(node).includes(with_rows(node));
        nodes.iter().all(is_purged).then_some(())
    })
    .await;

    let gateway = site.start("gateway", &[&ann]).await;
    let shards = gateway.cluster().driver().expect("a driver").shards();
    eventually(
        "a gateway that has nothing, and knows the replicas",
        async || {
            let map = shards.borrow().clone()?;
            let is_served = |partition| map.replicas(partition).len() == 2;
            (present(&gateway).is_empty() && PartitionSet::USER.iter().all(is_served)).then_some(())
        },
    )
    .await;
    for node in [&ann, &bob] {
        put_many(node.store(), keys().filter(|key| has(node, key)), b"new").await;
    }
    assert_eq!(gateway.cluster().converged(WAIT).await, Ok(()));
    assert_stored(&nodes, 2, b"new");
    close(vec![gateway, cat, bob, ann]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_come_back_to_their_writer_under_a_new_incarnation() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    put_many(ann.store(), keys(), b"v").await;
    let writer = ann.store().replica();
    apply(&[&bob], &[&ann], 1).await;
    assert_eq!(present(&ann), PartitionSet::EMPTY);
    apply(&[&ann], &[&bob], 1).await;
    assert_eq!(present(&bob), PartitionSet::EMPTY);
    assert_stored(&[&ann, &bob], 1, b"v");
    assert_ne!(ann.store().replica(), writer);

    put(ann.store(), "key-0", b"v").await;
    bob.shutdown().await;
    let bob = site.start("bob", &[&ann]).await;
    let shards = bob.cluster().driver().expect("a driver").shards();
    let map = shards.borrow().clone().expect("a map from the start");
    assert_eq!(map.nodes[&map.local].present, PartitionSet::EMPTY);
    close(vec![bob, ann]).await;
}
