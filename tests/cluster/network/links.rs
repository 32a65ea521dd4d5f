//! Drivers over a network in memory, whose links the test can cut.

use crate::support::{
    nodes::{Kind, TestCluster, all_equal, get, put},
    wait::eventually,
};

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn links_that_are_cut_are_dialled_again_and_no_write_is_missing() {
    const ROUNDS: usize = 20;
    let site = TestCluster::with_kind(Kind::InMemory);
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[]).await;
    ann.knows(&["bob"]);
    for round in 0..ROUNDS {
        for number in 0..20 {
            put(ann.store(), &format!("ann-{round}-{number}"), &[1; 2_000]).await;
            put(bob.store(), &format!("bob-{round}-{number}"), &[2; 2_000]).await;
            if number % 7 == round % 7 {
                site.disconnect(&ann, &bob);
            }
        }
    }
    all_equal(&[&ann, &bob]).await;
    for round in 0..ROUNDS {
        assert!(get(bob.store(), &format!("ann-{round}-19")).is_some());
        assert!(get(ann.store(), &format!("bob-{round}-19")).is_some());
    }
    assert!(ann.driver().totals().handshakes > 1);
    assert_eq!(ann.driver().totals().divergences, 0);
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_that_dial_each_other_count_as_one_peer() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[]).await;
    ann.knows(&["bob"]);
    bob.knows(&["ann"]);
    put(ann.store(), "ann", b"1").await;
    put(bob.store(), "bob", b"2").await;
    all_equal(&[&ann, &bob]).await;
    assert_eq!((ann.up().await, bob.up().await), (1, 1));
    ann.shutdown().await;
    eventually("bob is alone", async || (bob.up().await == 0).then_some(())).await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_finds_itself_is_not_its_own_peer() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[]).await;
    ann.knows(&["ann", "bob"]);
    eventually("bob is up", async || (ann.up().await == 1).then_some(())).await;
    put(ann.store(), "key", b"value").await;
    eventually("the write", async || get(bob.store(), "key")).await;
    assert_eq!(ann.up().await, 1);
    assert_eq!(ann.driver().totals().refusals, 0);
    ann.shutdown().await;
    bob.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_that_is_removed_is_not_dialled_again() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[]).await;
    ann.knows(&["bob"]);
    eventually("bob is up", async || (ann.up().await == 1).then_some(())).await;
    ann.knows(&[]);
    site.disconnect(&ann, &bob);
    eventually("bob is down", async || (ann.up().await == 0).then_some(())).await;
    ann.knows(&["bob"]);
    eventually("bob is up again", async || {
        (ann.up().await == 1).then_some(())
    })
    .await;
    ann.shutdown().await;
    bob.shutdown().await;
}
