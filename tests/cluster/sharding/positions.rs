//! Positions in a cluster with a layout: a mirror misses no change, whichever node it asks, and
//! whatever happens to the replicas.

use std::collections::BTreeSet;

use grapevine_model::{Collection, EntityId, PartitionId};
use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus};
use serde_json::json;

use super::failover::{Api, Cluster, MANY, succeed, unless_unavailable};
use crate::{
    clients::mirror::{
        PROTOCOLS,
        client::{Endpoint, Mirror, PageOutcome, Protocol},
        contacts_in, write_randomly,
    },
    support::{
        events::Events,
        nodes::TestNode,
        responses::{expect, send},
        wait::{eventually, until},
    },
};

/// Reads to the last page, and repeats a page that gets 503.
async fn read_all(mirror: &mut Mirror, api: &Api) {
    let mirror = tokio::sync::Mutex::new(mirror);
    until("the last page", async || {
        match mirror.lock().await.read_page(api, 1_000).await {
            PageOutcome::End => Ok(()),
            outcome => Err(outcome),
        }
    })
    .await;
}

/// Checks that `mirror` ends with the data that a new client gets.
async fn assert_converges(mirror: &mut Mirror, protocol: Protocol, api: &Api) {
    let mirror = tokio::sync::Mutex::new(mirror);
    until("equal copies", async || {
        let mut mirror = mirror.lock().await;
        let mut fresh = Mirror::new(protocol);
        read_all(&mut mirror, api).await;
        read_all(&mut fresh, api).await;
        let copies = (mirror.copy.clone(), fresh.copy);
        if copies.0 == copies.1 {
            Ok(())
        } else {
            Err(copies)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_mirror_continues_on_any_node_across_rebalances_and_misses_nothing() {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let cluster = Cluster::without_layout(3, |config| config.token_wait_ms = 10_000).await;
    let apis = cluster.apis();
    let contacts = [contacts_in::<4>(10), contacts_in(200), contacts_in(201)].concat();
    let mut mirrors = PROTOCOLS.map(Mirror::new);
    for (owners, copies) in [(&[0, 1][..], 2), (&[2, 1], 1), (&[0, 1, 2], 2)] {
        let load = async {
            for _ in 0..40 {
                let api = &apis[rng.random_range(0..apis.len())];
                write_randomly(&apis[0], &contacts, &mut rng, true).await;
                for mirror in &mut mirrors {
                    mirror.read_page(api, rng.random_range(1..4)).await;
                }
            }
        };
        tokio::join!(load, cluster.rebalance(owners, copies));
        for (mirror, protocol) in mirrors.iter_mut().zip(PROTOCOLS) {
            assert_converges(mirror, protocol, &apis[0]).await;
            assert_eq!(mirror.restarts, 0);
        }
    }
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn pages_are_full_and_have_each_entity_once() {
    let cluster = Cluster::start(3, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let session = gateway.write_many("", "1").await;
    let mut keys = BTreeSet::new();
    let mut since = String::new();
    loop {
        let page = gateway
            .read(&session, &format!("/v1/changes?limit=30{since}"))
            .await;
        let items = page["items"].as_array().expect("a page has items");
        for item in items {
            assert!(keys.insert(item["key"].to_string()), "{item} comes twice");
        }
        since = format!("&since={}", page["token"].as_str().expect("a token"));
        if page["next"].is_null() {
            break;
        }
        assert_eq!(items.len(), 30);
    }
    assert_eq!(keys.len(), MANY);
    let page = gateway
        .read("", &format!("/v1/changes?limit=30{since}"))
        .await;
    assert_eq!(page["items"], json!([]));
    cluster.close().await;
}

/// Invariant 23.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_coordinator_drops_writes_of_a_failed_replica_only_with_a_new_incarnation() {
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let mut incarnation = None;
    let write = async |cluster: &Cluster| {
        incarnation = cluster.gateway.store().replica();
        gateway.write_many("", "lost").await
    };
    let session = cluster.lose_writes(write).await;

    let mut mirror = Mirror::new(Protocol::Changes);
    read_all(&mut mirror, &gateway).await;
    assert_eq!(mirror.copy.len(), 0);
    assert_ne!(cluster.gateway.store().replica(), incarnation);
    // The moment in the session token still stands for the writes.
    expect(
        send(gateway.in_session(&session, "GET", "/v1/kv/k0")).await,
        503,
    )
    .await;

    cluster.restart(0).await;
    succeed(|| gateway.in_session(&session, "GET", "/v1/kv/k0")).await;
    let backup = cluster.api(cluster.replica(1));
    succeed(|| backup.in_session(&session, "GET", "/v1/kv")).await;
    read_all(&mut mirror, &backup).await;
    assert_eq!((mirror.copy.len(), mirror.restarts), (MANY, 0));
    cluster.close().await;
}

/// Invariant 24.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_position_waits_for_the_replica_that_has_its_writes() {
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let mut mirror = Mirror::new(Protocol::Changes);
    let write = async |cluster: &Cluster| {
        let primary = cluster.api(cluster.replica(0));
        let session = primary.write_many("", "new").await;
        read_all(&mut mirror, &primary).await;
        // This shows that the gateway has the checkpoint. It learns nothing else from that.
        let checkpoints = |node: &TestNode| {
            let snapshot = node.store().snapshot();
            snapshot
                .state()
                .partition(PartitionId::checkpoints())
                .vector
                .clone()
        };
        succeed(|| gateway.in_session(&session, "GET", "/v1/kv/k0")).await;
        eventually("the checkpoints on the gateway", async || {
            checkpoints(&cluster.gateway)
                .includes(&checkpoints(cluster.replica(0)))
                .then_some(())
        })
        .await;
    };
    cluster.lose_writes(write).await;
    // A new client is served, so the known cut of the gateway lacks the writes.
    read_all(&mut Mirror::new(Protocol::Changes), &gateway).await;
    assert_eq!(mirror.read_page(&gateway, 1_000).await, PageOutcome::Behind);

    cluster.restart(0).await;
    read_all(&mut mirror, &gateway).await;
    assert_eq!((mirror.copy.len(), mirror.restarts), (MANY, 0));
    cluster.close().await;
}

/// Invariant 25, on the coordinator.
#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_replica_ends_all_positions_except_those_of_topics() {
    const STREAM: &str = "/v1/topics/news/stream";
    let mut cluster = Cluster::start(2, 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let session = gateway
        .write("", "PUT", "/v1/contacts/ada", &json!({"name": "Ada"}))
        .await;
    cluster
        .api(cluster.replica(1))
        .read(&session, "/v1/contacts/ada")
        .await;
    let lost = cluster
        .replica(0)
        .store()
        .replica()
        .expect("it has written");
    cluster.stop(0).await;
    let mut mirrors = PROTOCOLS.map(Mirror::new);
    for mirror in &mut mirrors {
        read_all(mirror, &gateway).await;
    }
    let mut watch = Events::from_response(succeed(|| gateway.request("GET", "/v1/watch")).await);
    let mut topic = Events::from_response(succeed(|| gateway.request("GET", STREAM)).await);
    let topic_position = topic.position().await;

    until("the eviction", || cluster.gateway.cluster().forget(lost)).await;
    for mirror in &mut mirrors {
        read_all(mirror, &gateway).await;
        assert_eq!((mirror.copy.len(), mirror.restarts), (1, 1));
    }
    while watch.next().await.is_some() {}
    let position = watch.last_id.expect("the stream began with a position");
    let resumed = || {
        gateway
            .request("GET", "/v1/watch")
            .header("last-event-id", &position)
    };
    expect(unless_unavailable(resumed).await, 410).await;
    succeed(|| {
        gateway
            .request("GET", STREAM)
            .header("last-event-id", &topic_position)
    })
    .await;
    cluster.close().await;
}

/// Invariant 25, on the replica.
#[tokio::test(flavor = "multi_thread")]
async fn deletions_are_collected_and_a_position_before_them_is_refused() {
    let cluster = Cluster::without_layout(2, |config| config.remember_deletions_s = 1).await;
    cluster.rebalance(&[0, 1], 2).await;
    let gateway = cluster.api(&cluster.gateway);
    let mut mirror = Mirror::new(Protocol::Changes);
    let session = gateway.write("", "PUT", "/v1/kv/k", &json!(1)).await;
    read_all(&mut mirror, &gateway).await;
    assert_eq!(mirror.copy.len(), 1);
    // Only the refreshes of the gateway show it this deletion.
    let replica = cluster.api(cluster.replica(0));
    succeed(|| replica.in_session(&session, "DELETE", "/v1/kv/k")).await;
    let id = EntityId::new(Collection::Kv, "k").expect("a key");
    eventually("the collection of the deletion", async || {
        let entity = |index| cluster.replica(index).store().snapshot().entity(&id);
        [0, 1]
            .into_iter()
            .all(|index| matches!(entity(index), Ok(None)))
            .then_some(())
    })
    .await;
    read_all(&mut mirror, &gateway).await;
    assert_eq!(mirror.copy.len(), 0);
    assert!(mirror.restarts > 0);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_is_ready_and_serves_changes_only_when_every_partition_has_a_replica() {
    let mut cluster = Cluster::start(2, 1).await;
    cluster.stop(0).await;
    let gateway = cluster.api(&cluster.gateway);
    let refused = expect(send(gateway.request("GET", "/v1/changes")).await, 503).await;
    assert_eq!(refused["type"], "urn:problem-type:grapevine:no-replica");
    let late = cluster.start_node("late").await;
    until("the reason", async || match late.cluster().catching_up() {
        Some(reason) if reason.contains("127 partitions") => Ok(()),
        other => Err(other),
    })
    .await;

    cluster.restart(0).await;
    succeed(|| cluster.api(&late).request("GET", "/readyz")).await;
    succeed(|| gateway.request("GET", "/v1/changes")).await;
    late.shutdown().await;
    cluster.close().await;
}
