//! Shops that were installed from one disk image, whose node had already run.

use std::collections::BTreeSet;

use grapevine_cluster::MemberList;
use grapevine_config::LinkKind;

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, put},
    process::copy_directory,
    wait::eventually,
};

/// Starts a leaf from `directory`, and waits until it has a write at the hub.
async fn start_shop(site: &TestCluster, directory: &str, name: &str, hub: &TestNode) -> TestNode {
    let mut config = site.config(directory, &[hub]);
    name.clone_into(&mut config.name);
    config.link = LinkKind::Metered;
    let shop = TestNode::start(config).await;
    put(shop.store(), directory, b"sale").await;
    all_equal(&[hub, &shop]).await;
    shop
}

fn install_image(site: &TestCluster) {
    for directory in ["east", "west"] {
        copy_directory(&site.data("image"), &site.data(directory));
    }
}

/// Returns the number of members, and that of their store ids.
fn count_members(hub: &TestNode) -> (usize, usize) {
    let members = MemberList::new(hub.store().clone()).members();
    let members = members.expect("the list can be read");
    let stores: BTreeSet<_> = members.iter().map(|(_, member)| member.store_id).collect();
    (members.len(), stores.len())
}

async fn until_warning(node: &TestNode, is_expected: bool) {
    eventually("the warning about copies", async || {
        let warnings = node.cluster().membership_warnings().join(" ");
        (warnings.contains("copies of one data directory") == is_expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_node_that_ran_alone_are_members_of_their_own_at_once() {
    let site = TestCluster::new();
    site.start("image", &[]).await.shutdown().await;
    install_image(&site);
    let hub = site.start("hub", &[]).await;
    for directory in ["east", "west", "east"] {
        start_shop(&site, directory, "image", &hub)
            .await
            .shutdown()
            .await;
    }
    assert_eq!(count_members(&hub), (3, 3));
    hub.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_a_member_stay_listed_and_are_reported_until_one_restarts() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    start_shop(&site, "image", "shop", &hub)
        .await
        .shutdown()
        .await;
    install_image(&site);
    start_shop(&site, "east", "shop", &hub)
        .await
        .shutdown()
        .await;
    let west = start_shop(&site, "west", "shop", &hub).await;
    until_warning(&west, true).await;
    until_warning(&hub, true).await;
    assert_eq!(count_members(&hub), (3, 2));

    let east = start_shop(&site, "east", "shop", &hub).await;
    all_equal(&[&hub, &east, &west]).await;
    assert_eq!(count_members(&hub), (3, 2));

    west.shutdown().await;
    let west = start_shop(&site, "west", "shop", &hub).await;
    assert_eq!(count_members(&hub), (3, 3));
    until_warning(&hub, false).await;
    for node in [east, west, hub] {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_and_renamed_node_stays_the_same_member() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    // It gets a new store id at its second start, and must keep that one.
    site.start("old", &[]).await.shutdown().await;
    let shop = start_shop(&site, "old", "old", &hub).await;
    let store_id = shop.store().identity().store_id;
    shop.shutdown().await;
    copy_directory(&site.data("old"), &site.data("new"));
    let shop = start_shop(&site, "new", "new", &hub).await;
    assert_eq!(shop.store().identity().store_id, store_id);
    assert_eq!(count_members(&hub), (2, 2));
    for node in [shop, hub] {
        node.shutdown().await;
    }
}
