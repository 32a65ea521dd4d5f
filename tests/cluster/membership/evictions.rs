//! Only most hubs or an operator evict a member, and no node waits for an absent one (invariant
//! 37).

use std::{convert::Infallible, time::Duration};

use grapevine_cluster::{ForgetError, LeaveError, MemberList, MemberListSnapshot};
use grapevine_config::{LinkKind, NodeConfig};
use grapevine_crdt::raw::{FieldKey, Value};
use grapevine_model::{Collection, EntityId, register_cell};
use grapevine_store::{Store, WriteMode};

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, close, get, put, sees_alive},
    wait::eventually,
};

fn leaf(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        link: LinkKind::Metered,
        ..config
    }
}

fn impatient(config: NodeConfig) -> NodeConfig {
    NodeConfig {
        max_offline_s: 10,
        ..config
    }
}

fn member_list(store: &Store) -> MemberListSnapshot {
    let read = MemberList::new(store.clone()).read();
    read.expect("the member list can be read")
}

fn names(node: &TestNode) -> Vec<String> {
    let members = member_list(node.store()).members.into_values();
    let mut names: Vec<_> = members.map(|member| member.name).collect();
    names.sort();
    names
}

async fn runs_for(node: &TestNode, time: Duration) {
    let end = node.cluster().node().uptime + time;
    eventually("the uptime", async || {
        (node.cluster().node().uptime > end).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_and_one_of_two_hubs_evict_nobody_and_the_hub_asks_for_an_operator() {
    let site = TestCluster::new();
    let ann = TestNode::start(impatient(site.config("ann", &[]))).await;
    let bob = site.start("bob", &[&ann]).await;
    let shop = TestNode::start(impatient(leaf(site.config("shop", &[&ann])))).await;
    all_equal(&[&ann, &bob, &shop]).await;
    let lost = bob.store().replica().expect("it has written");
    bob.shutdown().await;
    let warning = eventually("a warning", async || {
        ann.cluster().membership_warnings().pop()
    })
    .await;
    assert!(
        warning.contains("`grapevine cluster forget bob`"),
        "{warning}"
    );
    assert_eq!(shop.cluster().forget(lost).await, Err(ForgetError::Leaf));
    runs_for(&ann, Duration::from_millis(500)).await;
    assert_eq!(names(&shop), ["ann", "bob", "shop"]);
    assert_eq!(ann.cluster().forget(lost).await, Ok(()));
    eventually("no warning", async || {
        ann.cluster().membership_warnings().is_empty().then_some(())
    })
    .await;
    close(vec![ann, shop]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_that_restarts_often_still_evicts_a_dead_member() {
    let site = TestCluster::new();
    let config = impatient(site.config("ann", &[]));
    let ann = TestNode::start(config.clone()).await;
    let shop = TestNode::start(leaf(site.config("shop", &[&ann]))).await;
    all_equal(&[&ann, &shop]).await;
    close(vec![ann, shop]).await;
    let mut starts = 0;
    let mut is_member = true;
    while is_member {
        starts += 1;
        assert!(starts < 10, "the shop is not evicted");
        let ann = TestNode::start(config.clone()).await;
        runs_for(&ann, Duration::from_secs(3)).await;
        is_member = names(&ann).len() == 2;
        ann.shutdown().await;
    }
    assert!(starts > 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ephemeral_node_hands_over_its_writes_and_leaves_when_it_stops() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    for link in [LinkKind::Normal, LinkKind::Metered] {
        let name = format!("pod-{link:?}");
        let config = NodeConfig {
            link,
            ephemeral: true,
            ..site.config(&name, &[&ann])
        };
        let pod = TestNode::start(config).await;
        sees_alive(&ann, &["ann", &name]).await;
        all_equal(&[&ann, &pod]).await;
        let members = member_list(ann.store()).members;
        assert!(
            members
                .values()
                .all(|member| member.ephemeral == (member.name == name))
        );
        put(pod.store(), &name, b"last").await;
        pod.shutdown().await;
        assert!(get(ann.store(), &name).is_some());
        assert_eq!(names(&ann), ["ann"]);
        assert_eq!(member_list(ann.store()).evictions, []);
    }
    ann.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hubs_whose_evictor_has_gone_say_so_and_go_on_without_it() {
    let site = TestCluster::new();
    let ann = TestNode::start(impatient(site.config("ann", &[]))).await;
    let bob = TestNode::start(impatient(site.config("bob", &[&ann]))).await;
    let ship = site.start("ship", &[&ann]).await;
    all_equal(&[&ann, &bob, &ship]).await;
    let by = ship.store().identity().store_id;
    ship.shutdown().await;
    // Only the records of an operator's `cluster forget` on the ship have arrived.
    for hub in [&ann, &bob] {
        let replica = hub.store().replica().expect("it has written");
        let id = EntityId::new(Collection::Members, replica.to_string()).expect("a short key");
        let record = format!(
            "evicted/{}/{by}/0000000000000001",
            hub.store().identity().store_id
        );
        let written = ann.store().write(WriteMode::Queued, id, move |edit| {
            let cell = register_cell(
                FieldKey::Register(record.into()),
                Value::Bytes(Vec::new()),
                edit.dot,
                edit.time,
            );
            Ok::<_, Infallible>((vec![cell], ()))
        });
        written.await.expect("the store writes");
    }
    eventually("the warning", async || {
        let warning = ann.cluster().membership_warnings().pop();
        warning.filter(|warning| warning.contains("this node was evicted"))
    })
    .await;
    put(ann.store(), "later", b"edit").await;
    eventually("the rejoin of both", async || {
        let evictions = member_list(bob.store()).evictions;
        get(bob.store(), "later").filter(|_| evictions.iter().all(|eviction| eviction.store == by))
    })
    .await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_hub_cannot_leave_its_data_to_leaves_and_ephemeral_nodes() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let shop = TestNode::start(leaf(site.config("shop", &[&ann]))).await;
    let mut config = site.config("pod", &[&ann]);
    config.ephemeral = true;
    let pod = TestNode::start(config).await;
    all_equal(&[&ann, &shop, &pod]).await;
    let left = ann.cluster().leave(Duration::from_secs(30)).await;
    assert_eq!(left, Err(LeaveError::Alone));
    close(vec![pod, shop, ann]).await;
}
