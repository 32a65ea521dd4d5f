//! A cluster that is too large for a full mesh.

use futures_util::future::join_all;
use grapevine_cluster::{Route, driver::MAX_FULL_MESH};
use reqwest::Method;
use serde_json::json;

use crate::support::{
    client::{NodeClient, http_client},
    nodes::{TestCluster, TestNode, get, sees_alive, url},
    wait::until,
};

/// Returns the names of the members to which `node` has no link.
async fn relayed(node: &TestNode) -> Vec<String> {
    let members = node.cluster().members().await.into_iter();
    let relayed = members.filter(|member| matches!(member.route, Route::Relayed(_)));
    relayed.map(|member| member.name).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn hubs_without_a_direct_link_confirm_writes_give_out_leases_and_get_a_layout() {
    let site = TestCluster::new();
    let names: Vec<_> = (0..=MAX_FULL_MESH)
        .map(|number| format!("hub-{number:02}"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let seed = site.start(names[0], &[]).await;
    let seeds = [&seed];
    let others = names[1..].iter().map(|name| site.start(name, &seeds));
    let mut nodes = join_all(others.map(IntoFuture::into_future)).await;
    nodes.push(seed);
    for node in &nodes {
        sees_alive(node, &names).await;
        until("at most six links", async || {
            let links = names.len() - 1 - relayed(node).await.len();
            (links <= 6).then_some(()).ok_or(links)
        })
        .await;
    }

    let write = http_client().put(format!("{}/v1/kv/order", url(&nodes[0])));
    let write = write.header("Grapevine-Write-Concern", "all").body("paid");
    let response = write.send().await.expect("the node responds");
    assert!(response.status().is_success(), "{response:?}");
    assert!(
        nodes
            .iter()
            .all(|node| get(node.store(), "order").is_some())
    );

    let client = NodeClient::new(url(&nodes[0]));
    let voters = relayed(&nodes[0]).await;
    for (method, path, body) in [
        (
            Method::PUT,
            "/v1/cluster/voters",
            json!({"voters": voters[..3]}),
        ),
        (
            Method::POST,
            "/v1/leases/report/acquire",
            json!({"holder": "ann", "ttl": 15}),
        ),
        (
            Method::POST,
            "/v1/cluster/rebalance",
            json!({"replication_factor": 9}),
        ),
    ] {
        until(path, || {
            client.json(method.clone(), path, Some(body.clone()))
        })
        .await;
    }
    for node in &nodes {
        assert_eq!(relayed(node).await, [""; 0]);
    }
    join_all(nodes.into_iter().map(TestNode::shutdown)).await;
}
