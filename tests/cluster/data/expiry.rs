//! A value that expires disappears on every node at the same time.

use std::time::Duration;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, sees_alive},
    wait::eventually,
};

fn url(node: &TestNode) -> String {
    format!("http://{}/v1/kv/lease", node.http_addr())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_expires_on_every_node() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    let client = http_client();
    let put = client.put(format!("{}?ttl=50", url(&ann))).body("hi");
    let put = put.send().await.expect("the node answers");
    let expires = put.headers()["grapevine-expires"].clone();
    eventually("the value arrives with its expiry", async || {
        let got = client
            .get(url(&bob))
            .send()
            .await
            .expect("the node answers");
        let got_expires = got.headers().get("grapevine-expires").cloned();
        (got_expires.as_ref() == Some(&expires)).then_some(())
    })
    .await;
    site.advance_clock(Duration::from_secs(50));
    for node in [&ann, &bob] {
        eventually("the value expires", async || {
            let got = client
                .get(url(node))
                .send()
                .await
                .expect("the node answers");
            (got.status().as_u16() == 404).then_some(())
        })
        .await;
    }
    ann.shutdown().await;
    bob.shutdown().await;
}
