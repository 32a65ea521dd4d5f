//! A change of the cluster secret, and the nodes that join by invitation.

use grapevine_config::LinkKind;
use grapevine_secret::{
    JoinGrant, JoinRefusal, JoinRequest, KeyPair, NodeKind, Secret, Secrets, write_private,
};
use grapevine_util::clock::{SystemClock, WallClock as _};
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::NodeClient,
    invitations::{invite_with, join, leaf_credential},
    nodes::{TestCluster, TestNode, close, url, with_secret_file},
    wait::{eventually, until},
};

async fn next_round(hub: &TestNode) -> Value {
    let client = NodeClient::new(url(hub));
    let progress = client.json(Method::POST, "/v1/cluster/secret/rotate", Some(json!({})));
    progress.await.expect("the hub can write its secret")
}

async fn until_listed(hub: &TestNode, name: &str) {
    eventually("the node is on the member list", async || {
        let members = hub.service().local.member_entries().await.ok()?;
        members.into_values().find(|member| member.name == name)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_waits_for_a_hub_from_its_join_until_it_is_forgotten() {
    let site = TestCluster::new();
    let ann = TestNode::start(with_secret_file(site.config("ann", &[]))).await;
    let invitation = invite_with(&ann, |terms| {
        terms.kind = NodeKind::Hub;
        terms.name = Some("bob".to_owned());
    })
    .await;
    assert_eq!(next_round(&ann).await["completed_rounds"], 1);
    let Ok(JoinGrant::Hub { secrets, .. }) = join(&invitation, &KeyPair::random()).await else {
        panic!("the invitation is for a hub");
    };
    assert_eq!(next_round(&ann).await["blocked_by"][0]["name"], "bob");

    let mut config = site.config("bob", &[&ann]);
    config.cluster_secrets = Secrets::parse(&secrets).expect("the secrets are valid");
    assert_eq!(config.cluster_secrets.keys("").len(), 2);
    let bob = TestNode::start(config).await;
    until_listed(&ann, "bob").await;
    let replica = bob
        .store()
        .replica()
        .expect("the node has written its entry");
    bob.shutdown().await;
    assert_eq!(next_round(&ann).await["blocked_by"][0]["name"], "bob");

    let client = NodeClient::new(url(&ann));
    let path = format!("/v1/cluster/members/{replica}");
    until("the removal of the hub", || {
        client.bytes(Method::DELETE, &path, None)
    })
    .await;
    eventually("the rotation is complete", async || {
        (next_round(&ann).await["completed_rounds"] == 3).then_some(())
    })
    .await;
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_that_was_off_connects_after_a_rotation_and_an_unrelated_secret_gives_a_warning() {
    let site = TestCluster::new();
    let config = with_secret_file(site.config("hub", &[]));
    let file = config.cluster_secret_file.clone().expect("it was set");
    let hub = TestNode::start(config).await;
    let mut config = site.config("shop", &[&hub]);
    config.link = LinkKind::Metered;
    config.leaf = Some(leaf_credential(&hub, "shop").await);
    for round in [1, 2, 3, 1, 2, 3] {
        assert_eq!(next_round(&hub).await["completed_rounds"], round);
    }
    let shop = TestNode::start(config).await;
    until_listed(&hub, "shop").await;

    let invitation = invite_with(&hub, |terms| terms.kind = NodeKind::Hub).await;
    let current = Secrets::read(&file).expect("the file is valid");
    assert_eq!(current.retired().count(), 2);
    let both = format!("{}{}", *current.reveal(), *Secret::random().reveal());
    write_private(&file, both.as_bytes()).expect("the file can be written");
    eventually("the hub warns", async || {
        let mut warnings = hub.cluster().membership_warnings().into_iter();
        warnings.find(|warning| warning.contains("secret new --after"))
    })
    .await;
    // The old secret may be stolen, so nobody gets the new one.
    let request = JoinRequest {
        secret: invitation.secret,
        name: "thief".to_owned(),
    };
    let registry = hub.service().local.registry();
    let response = registry
        .join(KeyPair::random().public(), &request, SystemClock.unix_ms())
        .await;
    assert!(matches!(response, Err(JoinRefusal::Unavailable(_))));
    close(vec![shop, hub]).await;
}
