//! Invariant 41: a node that is alone with a wrong clock deletes nothing, and counts nothing twice.

use std::sync::Arc;

use grapevine_config::{LinkKind, NodeConfig};
use grapevine_util::clock::WallClock as _;
use serde_json::json;

use super::{HOUR_MS, MovedClock, assert_no_clock_is_too_far_ahead, refused};
use crate::{
    fleet::bundles::carry,
    support::{
        client::NodeClient,
        nodes::{TestCluster, TestNode, all_equal, close, sees_alive, url},
        responses::expect,
        wait::eventually,
    },
};

const TWO_YEARS_MS: i64 = 2 * 365 * 24 * HOUR_MS;

/// Starts the node `shop`, with `seed` as its seed.
async fn start_shop(
    site: &TestCluster,
    seed: &str,
    link: LinkKind,
    clock: &Arc<MovedClock>,
) -> TestNode {
    let config = NodeConfig {
        link,
        seeds: vec![seed.to_owned()],
        topic_max_age_s: 365 * 24 * 3_600,
        ..site.config("shop", &[])
    };
    TestNode::start(config).clock(clock.clone()).await
}

async fn post(node: &TestNode, topic: &str) {
    let path = format!("/v1/topics/{topic}/messages");
    let message = json!({"author": "ada", "body": "hi"});
    expect(node.json("POST", &path, &message).await, 201).await;
}

async fn messages(node: &TestNode, topic: &str) -> usize {
    let list = expect(node.get(&format!("/v1/topics/{topic}/messages")).await, 200).await;
    list["items"].as_array().expect("a list").len()
}

async fn boots_years_ahead(link: LinkKind) {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    let seed = hub.peer_addr().to_string();
    let clock = MovedClock::moved_by(0);
    let shop = start_shop(&site, &seed, link, &clock).await;
    for topic in ["fresh", "short"] {
        post(&hub, topic).await;
    }
    all_equal(&[&hub, &shop]).await;
    hub.shutdown().await;
    let retention = json!({"retain_seconds": 1});
    let response = shop.json("PATCH", "/v1/topics/short", &retention).await;
    assert!(response.status().is_success(), "{response:?}");
    shop.shutdown().await;

    clock.move_to(TWO_YEARS_MS);
    let shop = start_shop(&site, &seed, link, &clock).await;
    // A round takes the topics in the order of their names.
    eventually("the lone node cleans up", async || {
        (messages(&shop, "short").await == 0).then_some(())
    })
    .await;
    assert_eq!(messages(&shop, "fresh").await, 1);
    shop.shutdown().await;

    clock.move_to(0);
    let hub = site.start("hub", &[]).await;
    let shop = start_shop(&site, &hub.peer_addr().to_string(), link, &clock).await;
    assert_no_clock_is_too_far_ahead(&[&shop]);
    all_equal(&[&hub, &shop]).await;
    assert_eq!(messages(&hub, "fresh").await, 1);
    close(vec![shop, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_that_boots_years_ahead_deletes_nothing_and_returns() {
    Box::pin(boots_years_ahead(LinkKind::Metered)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_that_boots_years_ahead_deletes_nothing_and_returns() {
    Box::pin(boots_years_ahead(LinkKind::Normal)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leaf_whose_clock_was_ahead_joins_without_a_repair() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    let clock = MovedClock::moved_by(2 * HOUR_MS);
    let shop = start_shop(
        &site,
        &hub.peer_addr().to_string(),
        LinkKind::Metered,
        &clock,
    )
    .await;
    refused(&hub, "shop").await;
    clock.move_to(0);
    all_equal(&[&hub, &shop]).await;
    assert_no_clock_is_too_far_ahead(&[&hub, &shop]);
    close(vec![shop, hub]).await;
}

/// Counts with a key that lasts an hour, which is less than the errors of the clocks.
async fn count(node: &TestNode, key: &str) {
    let client = NodeClient::new(url(node));
    client
        .increment_keyed("sold", &format!("retry-{key}"), 1)
        .await
        .expect("the node counts");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_whatever_the_clock_of_the_leaf() {
    let site = TestCluster::new();
    let hub_clock = MovedClock::moved_by(0);
    let hub = site.start("hub", &[]).await;
    let seed = hub.peer_addr().to_string();
    let clock = MovedClock::moved_by(0);
    let shop = start_shop(&site, &seed, LinkKind::Metered, &clock).await;
    sees_alive(&shop, &["hub", "shop"]).await;
    all_equal(&[&hub, &shop]).await;
    hub.shutdown().await;

    clock.move_to(-HOUR_MS);
    count(&shop, "behind").await;
    shop.write("PUT", "/v1/kv/offer?ttl=3600", "1").await;
    clock.move_to(0);
    assert_eq!(shop.get("/v1/kv/offer").await.status(), 200);
    clock.move_to(2 * HOUR_MS);
    count(&shop, "ahead").await;
    shop.shutdown().await;
    // The shop is off for ten hours, and loses its clock meanwhile.
    clock.move_to(-TWO_YEARS_MS);
    let shop = start_shop(&site, &seed, LinkKind::Metered, &clock).await;
    count(&shop, "morning").await;
    // A Raspberry Pi continues with the time at which it stopped.
    clock.move_to(0);
    count(&shop, "noon").await;
    shop.shutdown().await;

    let hub = site.start("hub", &[]).clock(hub_clock.clone()).await;
    count(&hub, "behind").await;
    count(&hub, "ahead").await;
    hub_clock.move_to(10 * HOUR_MS);
    count(&hub, "morning").await;
    count(&hub, "noon").await;
    let seed = hub.peer_addr().to_string();
    let shop = start_shop(&site, &seed, LinkKind::Metered, &hub_clock).await;
    all_equal(&[&hub, &shop]).await;
    let client = NodeClient::new(url(&hub));
    eventually("each request counts once", async || {
        (client.counter("sold").await.ok()? == 4).then_some(())
    })
    .await;
    close(vec![shop, hub]).await;
}

/// Runs a round of the idempotency keys in which all records count as stable.
async fn delete_old_records(node: &TestNode) {
    let snapshot = node.store().snapshot();
    let partitions = snapshot.state().partitions();
    let stable = partitions
        .map(|(id, partition)| (id, partition.vector.clone()))
        .collect();
    let now_ms = node.store().confirmed_clock().unix_ms();
    let keys = &node.service().idempotency;
    keys.round(node.store(), stable, now_ms)
        .await
        .expect("the store works");
}

/// Both nodes are off for 100 days, of which the clock of the node `slow` shows two hours. It takes
/// three counts alone. The client repeats one before the nodes meet, and the others afterwards.
async fn retries_after_lost_time(link: LinkKind, slow: &str, other: &str) {
    let site = TestCluster::new();
    let start = async |name: &str, seeds: &[&TestNode], offset_ms| {
        let mut config = site.config(name, seeds);
        if name == "shop" {
            config.link = link;
            // A leaf needs a seed. Nobody listens at this one.
            config.seeds.resize(1, "127.0.0.1:1".to_owned());
        }
        TestNode::start(config)
            .clock(MovedClock::moved_by(offset_ms))
            .await
    };
    let hub = start("hub", &[], 0).await;
    let shop = start("shop", &[&hub], 0).await;
    sees_alive(&hub, &["hub", "shop"]).await;
    all_equal(&[&hub, &shop]).await;
    close(vec![shop, hub]).await;

    let node = start(slow, &[], 2 * HOUR_MS).await;
    for key in ["apart", "on-hub", "on-shop"] {
        count(&node, key).await;
    }
    node.shutdown().await;
    let downtime_ms = 100 * 24 * HOUR_MS;
    let node = start(other, &[], downtime_ms).await;
    count(&node, "apart").await;
    node.shutdown().await;

    let hub = start("hub", &[], downtime_ms).await;
    let shop = start("shop", &[&hub], downtime_ms).await;
    all_equal(&[&hub, &shop]).await;
    for (node, key) in [(&hub, "on-hub"), (&shop, "on-shop")] {
        delete_old_records(node).await;
        count(node, key).await;
        let value = NodeClient::new(url(node)).counter("sold").await;
        assert_eq!(value.expect("the node responds"), 3, "{key}");
    }
    close(vec![shop, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_a_leaf_has_lost_time() {
    Box::pin(retries_after_lost_time(LinkKind::Metered, "shop", "hub")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_a_hub_has_lost_time() {
    Box::pin(retries_after_lost_time(LinkKind::Normal, "shop", "hub")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_the_only_hub_has_lost_time() {
    Box::pin(retries_after_lost_time(LinkKind::Metered, "hub", "shop")).await;
}

/// The way in which a node returns after a pause.
enum Return {
    Link,
    Restart,
    Bundle,
}

/// The shop is cut off, and a pause stops both its clocks for ten hours. Then it takes two counts.
/// The client repeats one before the nodes meet, and the other afterwards.
async fn retries_after_a_pause(way: Return) {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    let clock = MovedClock::moved_by(0);
    let mut shop = site.start("shop", &[&hub]).clock(clock.clone()).await;
    sees_alive(&hub, &["hub", "shop"]).await;
    all_equal(&[&hub, &shop]).await;
    hub.shutdown().await;
    eventually("the shop misses the hub", async || {
        let members = shop.cluster().members().await;
        members.iter().any(|member| !member.alive).then_some(())
    })
    .await;
    count(&shop, "before").await;
    count(&shop, "after").await;

    let true_clock = MovedClock::moved_by(10 * HOUR_MS);
    let hub = site.start("hub", &[&shop]).clock(true_clock.clone()).await;
    count(&hub, "before").await;
    match way {
        Return::Link => {
            clock.move_to(10 * HOUR_MS);
            all_equal(&[&hub, &shop]).await;
        }
        Return::Restart => {
            shop.shutdown().await;
            shop = site.start("shop", &[&hub]).clock(true_clock).await;
            all_equal(&[&hub, &shop]).await;
        }
        Return::Bundle => {
            carry(&shop, &hub).await.expect("the bundle is accepted");
        }
    }
    delete_old_records(&hub).await;
    count(&hub, "after").await;
    let value = NodeClient::new(url(&hub)).counter("sold").await;
    assert_eq!(value.expect("the node responds"), 2);
    close(vec![shop, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_a_pause() {
    Box::pin(retries_after_a_pause(Return::Link)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_a_pause_and_a_restart() {
    Box::pin(retries_after_a_pause(Return::Restart)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_counts_once_after_a_pause_and_a_bundle() {
    Box::pin(retries_after_a_pause(Return::Bundle)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_of_another_hub_confirms_the_earlier_of_both_clocks() {
    let site = TestCluster::new();
    let start = async |name, clock: &Arc<MovedClock>| {
        let mut config = site.config(name, &[]);
        // Nobody listens there, so only bundles travel.
        config.advertise_peer = Some("127.0.0.1:1".to_owned());
        TestNode::start(config).clock(clock.clone()).await
    };
    let [home_clock, ship_clock] = [0, 0].map(MovedClock::moved_by);
    let start_ms = home_clock.unix_ms();
    let home = start("home", &home_clock).await;
    let ship = start("ship", &ship_clock).await;
    carry(&ship, &home).await.expect("the bundle is accepted");
    carry(&home, &ship).await.expect("the bundle is accepted");
    let confirmed = ship.store().confirmed_clock().clone();
    eventually("each knows the other hub", async || {
        let is_alone = |node: &TestNode| node.store().confirmed_clock().is_self_confirming();
        (!is_alone(&home) && !is_alone(&ship)).then_some(())
    })
    .await;

    // A worker can write at any time, and a bundle with a write ten minutes ahead is refused.
    ship_clock.move_to(8 * HOUR_MS - 9 * 60_000);
    for (exporter, home_hours, confirmed_hours) in [(&ship, 0, 0), (&home, 5, 5), (&home, 8, 7)] {
        home_clock.move_to(home_hours * HOUR_MS);
        carry(exporter, &ship)
            .await
            .expect("the bundle is accepted");
        let hours = confirmed.unix_ms().saturating_sub(start_ms) / HOUR_MS.unsigned_abs();
        assert_eq!(hours, confirmed_hours);
    }
    close(vec![home, ship]).await;
}
