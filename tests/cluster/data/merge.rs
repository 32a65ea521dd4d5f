//! Nodes in one process that find each other, lose each other, and end with the same data.

use std::{convert::Infallible, time::Instant};

use grapevine_config::NodeConfig;
use grapevine_crdt::raw::LwwMapView;
use grapevine_model::{Collection, EntityId};
use grapevine_node::{Node, NodeError};
use grapevine_secret::{Secret, Secrets};
use grapevine_store::{Edit, WriteMode};

use crate::support::{
    nodes::{TestCluster, TestNode, all_equal, close, get, put, put_many, root, sees_alive},
    ports::unused_address,
    wait::{DEADLINE, eventually},
};

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_join_through_one_seed_and_see_each_write() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let began = Instant::now();
    let bob = site.start("bob", &[&ann]).await;
    let cat = site.start("cat", &[&ann]).await;
    for node in [&ann, &bob, &cat] {
        sees_alive(node, &["ann", "bob", "cat"]).await;
    }
    println!("joined after {:?}", began.elapsed());
    for (number, writer) in [&ann, &bob, &cat].into_iter().enumerate() {
        let key = format!("key-{number}");
        put(writer.store(), &key, b"value").await;
        for reader in [&ann, &bob, &cat] {
            eventually("the write is visible", async || get(reader.store(), &key)).await;
        }
    }
    all_equal(&[&ann, &bob, &cat]).await;
    let convergence = ann.request("GET", "/v1/cluster/convergence").send().await;
    assert_eq!(convergence.expect("the node responds").status(), 200);
    close(vec![ann, bob, cat]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_is_visible_long_before_the_next_pull() {
    let site = TestCluster::new();
    let mut config = site.config("ann", &[]);
    config.pull_interval_ms = 60_000;
    let ann = TestNode::start(config).await;
    let mut config = site.config("bob", &[&ann]);
    config.pull_interval_ms = 60_000;
    let bob = TestNode::start(config).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    // The nodes pull once a minute, so only pushes can deliver all writes before the deadline.
    let deadline = tokio::time::Instant::now() + DEADLINE;
    for number in 0..200 {
        let key = format!("key-{number}");
        put(ann.store(), &key, b"value").await;
        let mut commits = bob.store().changes();
        while get(bob.store(), &key).is_none() {
            let changed = tokio::time::timeout_at(deadline, commits.changed()).await;
            changed.expect("a push comes").expect("the store is open");
        }
    }
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_away_catches_up_under_a_new_incarnation() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    put(bob.store(), "before", b"1").await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    let earlier = bob.store().replica().expect("the node has written");
    bob.shutdown().await;
    // Without this file, as after a crash, Bob does not ask for his replica id.
    std::fs::remove_file(site.data("bob").join("handover")).expect("the stop was clean");

    put(ann.store(), "while-away", b"2").await;
    // Bob needs no seed: the member list has the addresses of the others.
    let bob = site.start("bob", &[]).await;
    eventually("caught up", async || get(bob.store(), "while-away")).await;
    assert_eq!(get(bob.store(), "before").as_deref(), Some(&b"1"[..]));
    let now = bob.store().replica().expect("it entered the member list");
    assert_ne!(now, earlier);
    for node in [&ann, &bob] {
        let members = sees_alive(node, &["ann", "bob"]).await;
        assert!(members.iter().any(|member| member.replica == now));
    }
    all_equal(&[&ann, &bob]).await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_with_different_data_become_one() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[]).await;
    for number in 0..50 {
        put(ann.store(), &format!("ann-{number}"), b"ann").await;
        put(bob.store(), &format!("bob-{number}"), b"bob").await;
        put(ann.store(), &format!("both-{number}"), b"ann").await;
        put(bob.store(), &format!("both-{number}"), b"bob").await;
    }
    assert_ne!(root(&ann), root(&bob));
    bob.shutdown().await;
    let bob = site.start("bob", &[&ann]).await;
    sees_alive(&ann, &["ann", "bob"]).await;
    all_equal(&[&ann, &bob]).await;
    assert_eq!(get(ann.store(), "bob-7").as_deref(), Some(&b"bob"[..]));
    assert_eq!(get(bob.store(), "ann-7").as_deref(), Some(&b"ann"[..]));
    // The later write wins.
    assert_eq!(get(ann.store(), "both-7").as_deref(), Some(&b"bob"[..]));
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_alone_and_joins_when_its_seed_appears() {
    let site = TestCluster::new();
    let seed = unused_address();
    let mut config = site.config("bob", &[]);
    config.seeds = vec![seed.to_string()];
    let bob = TestNode::start(config).await;
    put(bob.store(), "alone", b"1").await;

    let mut config = site.config("ann", &[]);
    config.peer = seed;
    let ann = TestNode::start(config).await;
    eventually("joined", async || get(ann.store(), "alone")).await;
    all_equal(&[&ann, &bob]).await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_may_be_a_host_name_and_one_that_fails_to_resolve_causes_no_delay() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let mut config = site.config("bob", &[]);
    config.seeds = vec![
        "no-such-host.invalid:7901".to_owned(),
        format!("localhost:{}", ann.peer_addr().port()),
    ];
    let bob = TestNode::start(config).await;
    for node in [&ann, &bob] {
        sees_alive(node, &["ann", "bob"]).await;
    }
    all_equal(&[&ann, &bob]).await;
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_large_catch_up_comes_in_pages() {
    const WRITES: usize = 10_000;
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let keys = (0..WRITES).map(|number| format!("key-{number}"));
    put_many(ann.store(), keys, &[7; 100]).await;
    // One partition has far more than fits into a page.
    for number in 0..5 {
        put(ann.store(), &format!("large-{number}"), &vec![7; 1_000_000]).await;
    }
    let began = Instant::now();
    let bob = site.start("bob", &[&ann]).await;
    all_equal(&[&ann, &bob]).await;
    let totals = bob.sync_totals();
    println!(
        "caught up with {WRITES} writes after {:?}: {} bytes in, {} pages asked",
        began.elapsed(),
        totals.traffic.bytes_in,
        totals.pulls,
    );
    assert_eq!(get(bob.store(), "key-9999"), Some(vec![7; 100]));
    assert_eq!(get(bob.store(), "large-4"), Some(vec![7; 1_000_000]));
    assert_eq!(totals.steps_failed, 0);
    close(vec![ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_another_cluster_are_refused() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    put(ann.store(), "secret", b"1").await;
    let mut config = site.config("eve", &[&ann]);
    config.cluster = "another".to_owned();
    let eve = TestNode::start(config).await;
    eventually("both sides refuse the link", async || {
        let refused = |node: &TestNode| node.sync_totals().refusals > 0;
        (refused(&ann) && refused(&eve)).then_some(())
    })
    .await;
    assert_eq!(get(eve.store(), "secret"), None);
    assert_eq!(ann.sync_totals().handshakes, 0);
    sees_alive(&ann, &["ann"]).await;
    sees_alive(&eve, &["eve"]).await;
    close(vec![ann, eve]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_start_names_the_setting_and_leaves_no_port_open() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let mut config = site.config("bob", &[]);
    config.peer = ann.peer_addr();
    let error = Node::start(config).await.expect_err("the port is taken");
    assert!(
        matches!(error, NodeError::AddressInUse { what: "peer", .. }),
        "{error}"
    );
    assert!(!site.data("bob").exists());
    let mut config = site.config("bob", &[]);
    config.data = site.data("ann");
    let error = Node::start(config)
        .await
        .expect_err("the directory is in use");
    assert!(matches!(error, NodeError::DataInUse(_)), "{error}");
    ann.shutdown().await;
    let again = site.start("ann", &[]).await;
    again.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_reached_at_its_advertised_name_and_joins_if_the_name_is_unknown() {
    let site = TestCluster::new();
    let ann = site.start("ann", &[]).await;
    let named = |name, host: &str| NodeConfig {
        advertise_peer: Some(format!("{host}:0")),
        ..site.config(name, &[&ann])
    };
    let bob = TestNode::start(named("bob", "localhost")).await;
    let cid = TestNode::start(named("cid", "cid.invalid")).await;
    let members = sees_alive(&cid, &["ann", "bob", "cid"]).await;
    let expected = format!("localhost:{}", bob.peer_addr().port());
    assert_eq!(members[1].peer, expected);
    all_equal(&[&ann, &bob, &cid]).await;
    // Nobody can dial Cid, so without Ann the write takes a connection to Bob's name.
    ann.shutdown().await;
    put(cid.store(), "key", b"value").await;
    eventually("the write", async || get(bob.store(), "key")).await;
    close(vec![bob, cid]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.3")]
async fn a_node_that_listens_on_every_address_is_reached_at_its_advertised_one() {
    let site = TestCluster::new();
    let secrets = Secrets::new(vec![Secret::random()]).expect("one");
    let sealed = |name, seeds: &[&TestNode]| NodeConfig {
        cluster_secrets: secrets.clone(),
        ..site.config(name, seeds)
    };
    let ann = TestNode::start(sealed("ann", &[])).await;
    let mut config = sealed("bob", &[&ann]);
    config.http = "0.0.0.0:0".parse().expect("an address");
    config.peer = config.http;
    config.advertise_http = "127.0.0.2:0".parse().ok();
    config.advertise_peer = "127.0.0.3:0".parse().ok();
    let bob = TestNode::start(config).await;
    // Cid hears of Bob only from Ann.
    let cid = TestNode::start(sealed("cid", &[&ann])).await;
    for node in [&ann, &bob, &cid] {
        let members = sees_alive(node, &["ann", "bob", "cid"]).await;
        let http = format!("127.0.0.2:{}", bob.http_addr().port());
        let peer = format!("127.0.0.3:{}", bob.peer_addr().port());
        assert_eq!((&members[1].http, &members[1].peer), (&http, &peer));
    }
    put(bob.store(), "key", b"value").await;
    all_equal(&[&ann, &bob, &cid]).await;
    // Without Ann, Cid's write reaches Bob at the address that Bob advertises.
    ann.shutdown().await;
    put(cid.store(), "other", b"value").await;
    eventually("the write", async || get(bob.store(), "other")).await;
    close(vec![bob, cid]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_contact_that_three_nodes_grew_too_large_still_syncs_and_can_be_removed() {
    const BYTES: usize = 6 * 1024 * 1024;
    let site = TestCluster::new();
    let id = EntityId::new(Collection::Contacts, "ada").expect("a valid key");
    let write = async |node: &TestNode, name: String| {
        let edit = move |edit: Edit<'_>| {
            let map = LwwMapView::new(edit.entity);
            let cells = map.set(&name, &vec![7; BYTES], edit.dot, edit.time);
            Ok::<_, Infallible>((cells, ()))
        };
        node.store()
            .write(WriteMode::Queued, id.clone(), edit)
            .await
    };
    let mut nodes = Vec::new();
    for name in ["ann", "bob", "cat"] {
        let node = site.start(name, &[]).await;
        write(&node, name.to_owned())
            .await
            .expect("the contact is below the limit");
        nodes.push(node);
    }
    let seeds: Vec<&TestNode> = nodes.iter().collect();
    let dan = site.start("dan", &seeds).await;
    all_equal(&[&nodes[0], &nodes[1], &nodes[2], &dan]).await;
    // A new member gets the contact at once, and every later write.
    let eve = site.start("eve", &[&dan]).await;
    all_equal(&[&dan, &eve]).await;
    let refused = write(&eve, "more".to_owned())
        .await
        .expect_err("the contact would grow");
    assert!(refused.to_string().contains("contacts/ada"), "{refused}");
    let remove =
        |edit: Edit<'_>| Ok::<_, Infallible>((LwwMapView::new(edit.entity).remove(edit.dot), ()));
    let removed = eve
        .store()
        .write(WriteMode::Queued, id.clone(), remove)
        .await;
    removed.expect("the contact becomes smaller");
    all_equal(&[&dan, &eve]).await;
    nodes.extend([dan, eve]);
    for node in nodes {
        node.shutdown().await;
    }
}
