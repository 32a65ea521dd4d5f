//! A node that cannot read or resolve the last release of a lease does not treat it as empty.

use grapevine_config::LinkKind;
use grapevine_model::{Moment, SessionToken};

use super::{
    sessions::{count_as_alive, release, try_release},
    sites::{Response, Sites},
};
use crate::support::{
    nodes::{TestCluster, TestNode, all_equal},
    wait::eventually,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_reports_no_last_release() {
    let sites = Sites::start(3, 3).await;
    let order = sites.leader_first().await;
    sites.cut(&order[..1], &order[1..]);
    let leasing = &sites.nodes[order[0]].leasing;
    let result = leasing.last_release("job".to_owned()).await;
    assert!(result.is_err(), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_binds_no_key_while_only_the_voters_know_the_writes_of_a_live_member() {
    let sites = Sites::start(3, 1).await;
    let [voter, _, next] = &sites.nodes[..] else {
        panic!("there are three nodes");
    };
    let token = next.acquire("job", 600, 0).await.token();
    let put = |path| Response::fetch(next.under(token, "PUT", path));
    put("/v1/kv/bound").await.assert_success();
    let relayed = Sites::apart(1).await;
    count_as_alive(next, &relayed.nodes[0]);
    sites.nodes[1].stop().await;
    voter.stop().await;
    let response = put("/v1/kv/other").await;
    assert_eq!(
        response.body["type"],
        "urn:problem-type:grapevine:no-majority"
    );
    put("/v1/kv/bound").await.assert_success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_with_an_invented_moment_of_its_own_node_delays_no_later_holder() {
    let sites = Sites::start(2, 1).await;
    let [next, node] = [&sites.nodes[0], &sites.nodes[1]];
    count_as_alive(next, node);
    let first = node.acquire("job", 600, 0).await.assert_success();
    let mut invented = SessionToken::default();
    invented.insert_moment(Moment {
        origin: node.peer.store().replica().expect("it has written").into(),
        commit: 1 << 40,
    });
    release(node, &first, Some(&invented.to_text())).await;
    let second = next.acquire("job", 600, 0).await.assert_success();
    let list = next.request("GET", "/v1/kv");
    Response::fetch(list.header("grapevine-token", &second.session))
        .await
        .assert_success();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_is_behind_while_the_live_member_with_its_writes_is_silent() {
    let sites = Sites::start(2, 1).await;
    let [voter, silent] = [&sites.nodes[0], &sites.nodes[1]];
    count_as_alive(voter, silent);
    let lease = voter.acquire("job", 600, 0).await.assert_success();
    sites.cut(&[0], &[1]);
    let written = Response::fetch(silent.request("PUT", "/v1/kv/k"))
        .await
        .assert_success();
    let response = try_release(voter, &lease, Some(&written.session)).await;
    assert_eq!(response.body["type"], "urn:problem-type:grapevine:behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_counts_a_member_as_lost_only_if_its_hub_says_so() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).await;
    let start_leaf = |name| {
        let mut config = site.config(name, &[&hub]);
        config.link = LinkKind::Metered;
        TestNode::start(config)
    };
    let shop = start_leaf("shop").await;
    let other = start_leaf("other").await;
    all_equal(&[&hub, &shop, &other]).await;
    let is_lost = async || {
        let members = shop.cluster().possibly_live_members().await;
        members.iter().all(|member| member.name != "other")
    };
    other.shutdown().await;
    eventually("the hub reports the loss", async || {
        is_lost().await.then_some(())
    })
    .await;
    hub.shutdown().await;
    eventually("the state is unknown", async || {
        (!is_lost().await).then_some(())
    })
    .await;
    shop.shutdown().await;
}
