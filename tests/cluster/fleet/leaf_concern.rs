//! The write concern of a leaf: its hub collects the confirmations of the hubs.

use grapevine_cluster::MemberList;
use grapevine_config::LinkKind;

use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, close, get, url},
    responses::send,
    wait::eventually,
};

/// Writes a key that has the name of the concern. Returns the status.
async fn write(node: &TestNode, concern: &str) -> u16 {
    let request = http_client().put(format!("{}/v1/kv/{concern}", url(node)));
    let request = request.header("Content-Type", "text/plain").body("paid");
    let response = send(request.header("Grapevine-Write-Concern", concern)).await;
    response.status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_is_one_of_the_hubs_on_every_node() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    let cy = site.start("cy", &[&ann]).await;
    let leaf = |name| {
        let mut config = site.config(name, &[&ann]);
        config.link = LinkKind::Metered;
        config.write_concern_timeout_ms = 60_000;
        TestNode::start(config)
    };
    let shop = leaf("shop").await;
    let absent = leaf("absent").await;
    for node in [&ann, &bob, &cy, &shop] {
        eventually("all members", async || {
            let members = MemberList::new(node.store().clone()).members().ok()?;
            (members.len() == 5 && node.cluster().catching_up().is_none()).then_some(())
        })
        .await;
    }
    absent.shutdown().await;
    for concern in ["all", "4"] {
        assert!(write(&shop, concern).await < 300, "{concern}");
        assert!(
            [&ann, &bob, &cy]
                .iter()
                .all(|hub| get(hub.store(), concern).is_some())
        );
    }
    assert_eq!(write(&shop, "5").await, 422);
    assert!(write(&ann, "all").await < 300);

    let mut hubs = vec![bob, cy];
    for (confirmed, unconfirmed) in [("majority", "all"), ("2", "majority")] {
        hubs.pop().expect("a hub").shutdown().await;
        eventually("ann has noticed the stop", async || {
            let members = ann.cluster().members().await;
            let alive = members.iter().filter(|member| member.alive);
            (alive.count() == hubs.len() + 2).then_some(())
        })
        .await;
        assert!(write(&shop, confirmed).await < 300, "{confirmed}");
        assert_eq!(write(&shop, unconfirmed).await, 504, "{unconfirmed}");
    }
    close(vec![shop, ann]).await;
}
