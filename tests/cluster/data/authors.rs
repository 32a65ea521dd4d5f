//! Old edits keep the name of their node.

use serde_json::json;

use crate::support::{
    nodes::{Kind, TestCluster},
    responses::{expect, send},
};

#[tokio::test]
async fn an_edit_names_its_node_after_that_node_has_restarted() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["0", "1"]).await;
    for (node, name) in cluster.nodes.iter().zip(["Ada", "Eve"]) {
        let put = node.request("PUT", "/v1/contacts/ada");
        expect(send(put.json(&json!({ "name": name }))).await, 201).await;
    }
    for index in [0, 1, 1] {
        cluster.restart(index).await;
    }
    cluster.sync().await;
    for node in &cluster.nodes {
        let request = node.request("GET", "/v1/contacts/ada/conflicts");
        let conflict = &expect(send(request).await, 200).await["items"][0];
        let lost = &conflict["node"];
        let winner = &conflict["shown"]["node"];
        // The clock of the first node is ahead, so its edit wins.
        assert_eq!((lost, winner), (&json!("1"), &json!("0")), "{conflict}");
    }
}
