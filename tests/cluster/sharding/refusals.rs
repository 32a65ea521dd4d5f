//! A layout that cannot work is refused with the reason, and nothing moves.

use grapevine_api::RebalanceBody;
use grapevine_config::LinkKind;
use grapevine_model::Layout;

use crate::support::{
    client::NodeClient,
    nodes::{TestCluster, TestNode, close, nobody, sees_alive, url},
    wait::until,
};

/// Waits until a dry run is refused for `reason`, and checks that the real request is too.
async fn assert_refused(node: &TestNode, replication_factor: Option<u8>, reason: &str) {
    let rebalance = async |dry_run| {
        let body = RebalanceBody {
            replication_factor,
            dry_run,
            ..RebalanceBody::default()
        };
        match node.handle().cluster().rebalance(&body).await {
            Err(error) if error.to_string().contains(reason) => Ok(()),
            other => Err(other),
        }
    };
    until(reason, || rebalance(true)).await;
    until(reason, || rebalance(false)).await;
    let stored = node.store().snapshot().entity(&Layout::entity_id());
    assert_eq!(stored.expect("the store can be read"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_rebalance_needs_enough_members_with_a_weight_and_these_must_respond() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let mut config = site.config("bob", &[&ann]);
    config.weight = 0;
    let bob = TestNode::start(config).await;
    until("bob on the member list", async || {
        let members = ann
            .handle()
            .cluster()
            .layout()
            .await
            .expect("a layout")
            .members;
        (members.len() == 2).then_some(()).ok_or(members)
    })
    .await;
    assert_refused(&ann, None, "give a replication factor").await;
    assert_refused(&ann, Some(2), "needs 2 members with a weight above 0").await;
    bob.shutdown().await;
    let eve = site.start("eve", &[&ann]).await;
    assert_refused(&ann, Some(3), "the layout would have 2").await;
    eve.shutdown().await;
    assert_refused(&ann, Some(1), "the member eve does not respond").await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_names_a_member_with_a_metered_link() {
    let site = TestCluster::new();
    let home = site.start("home", &[]).await;
    let mut config = site.config("ship", &[&home]);
    config.link = LinkKind::Metered;
    let ship = TestNode::start(config).await;
    assert_refused(&home, Some(1), "the member ship has a metered link").await;
    close(vec![ship, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_names_a_member_that_only_a_relay_reaches() {
    let site = TestCluster::new();
    let home = site.start("home", &[]).await;
    let behind_nat = |name| {
        let mut config = site.config(name, &[&home]);
        config.advertise_peer = Some(nobody().replace("http://", ""));
        TestNode::start(config)
    };
    let east = behind_nat("east").await;
    let west = behind_nat("west").await;
    sees_alive(&east, &["east", "home", "west"]).await;
    assert_refused(&east, Some(1), "the member west has no direct link").await;
    close(vec![east, west, home]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_that_joins_a_sharded_cluster_is_not_ready_and_says_why() {
    let site = TestCluster::new();
    let home = site.start("home", &[]).await;
    let body = RebalanceBody {
        replication_factor: Some(1),
        ..RebalanceBody::default()
    };
    home.handle()
        .cluster()
        .rebalance(&body)
        .await
        .expect("one node can own everything");
    let mut config = site.config("ship", &[&home]);
    config.link = LinkKind::Metered;
    let ship = TestNode::start(config).await;
    let client = NodeClient::new(url(&ship));
    until("the reason", async || match client.get("/readyz").await {
        Err(error) if error.0.contains("its cluster is sharded") => Ok(()),
        other => Err(other),
    })
    .await;
    let refused = home.cluster().refused().remove(0);
    assert_eq!([refused.name, refused.address], ["ship", "127.0.0.1"]);
    assert_eq!(ship.cluster().refused()[0].name, "home");
    assert_eq!(home.cluster().members().await.len(), 1);
    close(vec![ship, home]).await;
}
