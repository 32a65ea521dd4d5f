//! A leaf leaves a hub that cannot store or pass on its writes, or says that it finds no better.

use std::{collections::BTreeSet, time::Duration};

use grapevine_config::NodeConfig;

use super::{bundles::carry, uplink::hub_of};
use crate::support::{
    invitations::leaf_credential,
    nodes::{Kind, TestCluster, TestNode, all_equal, close, get, put, secrets, url},
    wait::eventually,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_leaves_a_hub_that_cannot_store_and_stays_if_no_hub_can() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let names = ["one", "two"];
    let mut hubs = Vec::new();
    for name in names {
        let hub = site.start(name, &[]).await;
        hub.knows(&names);
        hubs.push(hub);
    }
    let shop = site
        .start("shop", &[])
        .connector(site.network())
        .driver(|config| {
            config.local.is_leaf = true;
            config.engine.is_leaf = true;
            config.failback_period = Duration::from_millis(20);
            config.fitness_check_period = Duration::from_millis(20);
        })
        .await;
    shop.driver()
        .topology
        .set_addresses(names.map(String::from).into(), BTreeSet::new());
    let first = hub_of(&shop, &hubs).await;
    let second = &hubs[1 - first];
    all_equal(&[&hubs[0], &hubs[1], &shop]).await;

    hubs[first].store().close().await;
    put(shop.store(), "sale", b"1").await;
    eventually("the write", async || get(second.store(), "sale")).await;

    second.store().close().await;
    let warning = eventually("the warning", async || shop.driver().hub_warning()).await;
    assert!(warning.contains("cannot store writes"), "{warning}");
    shop.shutdown().await;
    close(hubs).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn the_leaves_of_two_hubs_that_are_cut_off_from_each_other_meet_at_one() {
    Box::pin(leaves_meet(|hub| hub.peer_addr().to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn leaves_move_over_websockets_too() {
    Box::pin(leaves_meet(url)).await;
}

/// Two hubs are cut off from each other. Their leaves dial them at `address`.
async fn leaves_meet(address: fn(&TestNode) -> String) {
    let site = TestCluster::new();
    let mut hubs = Vec::new();
    for name in ["one", "two"] {
        let mut config = site.config(name, &[]);
        config.websocket_peers = true;
        config.cluster_secrets = secrets();
        // Nobody listens there, so the hubs cannot reach each other.
        config.advertise_peer = Some("127.0.0.1:1".to_owned());
        hubs.push(TestNode::start(config).await);
    }
    let mut credentials = Vec::new();
    for name in ["north", "south"] {
        credentials.push((name, leaf_credential(&hubs[0], name).await));
    }
    for (from, to) in [(0, 1), (1, 0)] {
        carry(&hubs[from], &hubs[to])
            .await
            .expect("the bundle is accepted");
    }
    let mut shops = Vec::new();
    for ((name, credential), hub) in credentials.into_iter().zip(&hubs) {
        let config = NodeConfig {
            leaf: Some(credential),
            seeds: vec![address(hub)],
            ..site.config(name, &[])
        };
        let shop = TestNode::start(config).await;
        put(shop.store(), name, b"1").await;
        eventually("the link", async || get(hub.store(), name)).await;
        let seeds = hubs.iter().map(address);
        shop.seeds().send_replace(seeds.collect());
        shops.push(shop);
    }
    eventually("the write of south", async || {
        get(shops[0].store(), "south")
    })
    .await;
    eventually("the write of north", async || {
        get(shops[1].store(), "north")
    })
    .await;
    eventually("the warning", async || {
        let mut warnings = shops
            .iter()
            .flat_map(|shop| shop.cluster().membership_warnings());
        warnings.find(|warning| warning.contains("to most hubs, and this leaf reaches no better"))
    })
    .await;
    close(shops).await;
    close(hubs).await;
}
