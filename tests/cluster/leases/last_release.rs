//! A node that cannot read or resolve the last release of a lease does not treat it as empty.

use grapevine_model::{Moment, SessionToken};

use super::{
    sessions::{count_as_alive, release},
    sites::{Response, Sites},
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
