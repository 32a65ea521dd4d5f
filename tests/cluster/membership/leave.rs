//! A node that leaves for good first hands over everything that it alone holds. Then no node waits
//! for it, and it can come back.

use std::time::Duration;

use grapevine_client::{Client, ClientError, ClientOptions};
use grapevine_cluster::LeaveError;
use serde_json::Value;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, all_equal, sees_alive},
    wait::eventually,
};

fn client(node: &TestNode) -> Client {
    let url = format!("http://{}", node.http_addr());
    let options = ClientOptions::default()
        .rounds(1)
        .node(&url)
        .expect("an address");
    options.connect().expect("the client can be built")
}

/// Returns the status and the body of `/readyz`.
async fn readiness(node: &TestNode) -> (u16, Value) {
    let response = http_client()
        .get(format!("http://{}/readyz", node.http_addr()))
        .send()
        .await;
    let response = response.expect("the node answers");
    let status = response.status().as_u16();
    (status, response.json().await.expect("JSON"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_writes_of_a_node_that_leaves_are_on_the_others() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    for node in [&ann, &bob] {
        sees_alive(node, &["ann", "bob"]).await;
    }
    let at_ann = client(&ann);
    let at_bob = client(&bob);
    for number in 0..200 {
        let key = format!("k{number}");
        at_bob
            .kv()
            .put(&key, "text/plain", "v")
            .await
            .expect("the write is accepted");
    }
    at_bob
        .cluster()
        .leave(Duration::from_secs(30))
        .await
        .expect("the node leaves");
    for number in 0..200 {
        let value = at_ann
            .kv()
            .get(&format!("k{number}"))
            .await
            .expect("the node answers");
        assert!(value.is_some(), "k{number}");
    }
    // The node still answers reads, and refuses writes.
    assert!(
        at_bob
            .kv()
            .get("k0")
            .await
            .expect("the node answers")
            .is_some()
    );
    let refused = at_bob.kv().put("late", "text/plain", "v").await;
    assert!(
        matches!(&refused, Err(ClientError::Problem(problem)) if problem.status == 503),
        "{refused:?}"
    );
    let (status, response) = readiness(&bob).await;
    assert_eq!(
        (status, &response["checks"]["leaving"]["ok"]),
        (503, &false.into()),
        "{response}"
    );
    let detail = response["detail"].as_str();
    assert!(
        detail.is_some_and(|detail| detail.contains("leaving its cluster")),
        "{response}"
    );
    // The node is off every member list, and nothing waits for it.
    eventually("the member list without bob", || async {
        let members = ann.cluster().members().await;
        let mut members = members.iter();
        let gone = members.all(|member| member.name != "bob" || !member.alive);
        gone.then_some(())
    })
    .await;
    bob.shutdown().await;
    let bob = site.start("bob", &[&ann]).await;
    for node in [&ann, &bob] {
        sees_alive(node, &["ann", "bob"]).await;
    }
    let at_bob = client(&bob);
    at_bob
        .kv()
        .put("again", "text/plain", "v")
        .await
        .expect("the node accepts writes again");
    all_equal(&[&ann, &bob]).await;
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_peers_refuses_to_leave() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let left = ann.cluster().leave(Duration::ZERO).await;
    assert_eq!(left, Err(LeaveError::Alone));
    let (_, response) = readiness(&ann).await;
    assert_eq!(response["checks"]["leaving"]["ok"], true, "{response}");
    client(&ann)
        .kv()
        .put("k", "text/plain", "v")
        .await
        .expect("the node accepts writes as before");
    ann.shutdown().await;
}
