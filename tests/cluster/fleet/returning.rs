//! The evicted members whose baselines stay, because they can return (invariant 46).

use std::collections::BTreeSet;

use grapevine_cluster::{MemberList, registry::Registry};
use grapevine_config::NodeConfig;
use grapevine_crdt::raw::ReplicaId;
use grapevine_secret::Keyring;

use crate::support::{
    invitations::{invite, leaf_credential, registry},
    nodes::{TestCluster, TestNode, all_equal, close},
};

/// Starts a leaf with a new invitation, in the directory of `computer`.
async fn join(site: &TestCluster, hub: &TestNode, name: &str, computer: &str) -> TestNode {
    let config = NodeConfig {
        join: Some(invite(hub, name).await),
        data: site.data(computer),
        ..site.config(name, &[hub])
    };
    let leaf = TestNode::start(config).await;
    all_equal(&[hub, &leaf]).await;
    leaf
}

fn replica(node: &TestNode) -> ReplicaId {
    node.store().replica().expect("it has written")
}

/// Stops `node`, and returns the incarnation that `hub` has forgotten.
async fn forget(hub: &TestNode, node: TestNode) -> ReplicaId {
    let replica = replica(&node);
    node.shutdown().await;
    let list = MemberList::new(hub.store().clone());
    list.evict(replica).await.expect("it is durable");
    replica
}

fn returning(registry: &Registry, node: &TestNode) -> BTreeSet<ReplicaId> {
    let list = MemberList::new(node.store().clone()).read();
    let returning = registry.returning(&list.expect("the member list can be read"));
    returning.expect("the registry can be read")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_leaf_can_return_until_it_is_locked_out_or_replaced() {
    let site = TestCluster::new();
    let hub = site.start("hub", &[]).secret().founder().await;
    let registry = registry(&hub);
    let kiosk = join(&site, &hub, "kiosk", "kiosk").await;
    let shop = forget(&hub, join(&site, &hub, "shop", "old").await).await;
    let stolen = forget(&hub, join(&site, &hub, "van", "van").await).await;
    assert_eq!(returning(&registry, &hub), [shop, stolen].into());

    // A leaf cleans up too while it has no hub, but it cannot read the keys.
    let keyring = Keyring::for_leaf(leaf_credential(&hub, "ship").await);
    let of_leaf = Registry::new(hub.store().clone(), keyring);
    assert!(returning(&of_leaf, &hub).contains(&shop));

    let locked_out = registry.lock_out("van".to_owned()).await;
    locked_out.expect("the hub knows it");
    assert_eq!(returning(&registry, &hub), [shop].into());

    let new = join(&site, &hub, "shop", "new").await;
    assert_eq!(returning(&registry, &hub), [].into());
    close(vec![new, kiosk, hub]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_hub_can_return_with_the_writes_of_all_its_incarnations() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    all_equal(&[&ann, &bob]).await;
    let first = replica(&bob);
    // Without a running hub, a node cannot keep its id.
    close(vec![ann, bob]).await;
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    all_equal(&[&ann, &bob]).await;
    let second = forget(&ann, bob).await;
    assert_ne!(first, second);
    assert_eq!(returning(&registry(&ann), &ann), [first, second].into());
    ann.shutdown().await;
}
