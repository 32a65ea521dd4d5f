//! A node that has not met its cluster claims nothing about it (invariant 31).

use std::slice;

use reqwest::Method;

use super::{Operator, assert_refused};
use crate::support::{
    client::{NodeClient, http_client},
    ports::unused_address,
    process::{NodeProcess, Start},
    wait::until,
};

const UNMET: &str = "has not met its cluster";
const SECRET: &[&str] = &["secret"];

async fn until_ready(node: &NodeProcess) {
    let client = NodeClient::new(node.url());
    until("readiness", || client.get("/readyz")).await;
}

/// Waits until the node gives `cause` as its reason why it is not ready.
async fn until_unmet(node: &NodeProcess, cause: &str) {
    let client = NodeClient::new(node.url());
    until("the reason", async || {
        let reason = client.get("/readyz").await.expect_err("it is not ready").0;
        let is_expected = reason.contains(UNMET) && reason.contains(cause);
        is_expected.then_some(()).ok_or(reason)
    })
    .await;
}

async fn put(node: &NodeProcess, concern: &str) -> u16 {
    let request = http_client().put(format!("{}/v1/kv/{concern}", node.url()));
    let response = request
        .header("Grapevine-Write-Concern", concern)
        .body("x")
        .send()
        .await;
    response.expect("the node responds").status().as_u16()
}

async fn assert_claims_nothing(operator: &Operator, node: &NodeProcess) {
    let client = NodeClient::new(node.url());
    assert_eq!([put(node, "1").await, put(node, "any").await], [204; 2]);
    client.get("/v1/changes").await.expect("clients can sync");
    for concern in ["2", "majority", "all"] {
        assert_eq!(put(node, concern).await, 503);
        assert_eq!(client.get_kv(concern).await.expect("a response"), None);
    }
    for (method, path) in [
        (Method::POST, "/v1/tokens/first"),
        (Method::POST, "/v1/cluster/leave"),
        (Method::GET, "/v1/backup"),
        (Method::GET, "/v1/leases"),
        (Method::GET, "/v1/cluster/layout"),
        (Method::GET, "/v1/cluster/convergence?live=true&wait=1s"),
    ] {
        let refusal = client.bytes(method, path, None).await.expect_err(path).0;
        assert!(refusal.contains(UNMET), "{refusal}");
    }
    for line in ["cluster wait --for 1", "cluster voters set ship --anew"] {
        assert_refused(&operator.run_on(node, "", line), UNMET);
    }
    assert!(operator.text(node, "", "cluster status").contains(UNMET));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_new_node_claims_nothing_until_its_seed_responds() {
    let operator = Operator::new(SECRET);
    let home = operator.start("home", SECRET, &[]);
    operator.text(&home, "", "token bootstrap --out admin.token");
    let home = home.terminate();
    let ship = operator.start("ship", SECRET, slice::from_ref(&home.peer));
    assert_claims_nothing(&operator, &ship).await;
    // Neither a restart nor time changes that, nor a new node that has this one as its seed.
    let ship = NodeProcess::start(ship.kill_nine());
    let cabin = operator.start("cabin", SECRET, &[ship.seed()]);
    assert_refused(&operator.run_on(&cabin, "", "cluster wait --for 11"), UNMET);
    until_unmet(&ship, &home.peer).await;
    for node in [&ship, &cabin] {
        assert_claims_nothing(&operator, node).await;
    }

    let home = NodeProcess::start(home);
    until_ready(&cabin).await;
    assert_eq!(put(&cabin, "1").await, 401);
    operator.text(&home, "admin.token", "cluster wait --members 3");
    assert_eq!(operator.text(&home, "admin.token", "kv get 1").trim(), "x");
    drop((home, cabin));
    let ship = NodeProcess::start(ship.kill_nine());
    assert!(
        !operator
            .text(&ship, "admin.token", "cluster status")
            .contains(UNMET)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_found_a_cluster_when_the_last_of_their_seeds_responds() {
    let operator = Operator::new(&[]);
    let mut starts = ["a", "b", "c"].map(|name| operator.node(name, &[], &[]));
    let seeds = starts
        .each_ref()
        .map(|start| start.peer.replace("127.0.0.1", "localhost"));
    for start in &mut starts {
        start.seeds = seeds.to_vec();
    }
    let [a, b, c] = starts;
    let [a, b] = [a, b].map(NodeProcess::start);
    for node in [&a, &b] {
        until_unmet(node, &seeds[2]).await;
    }
    let c = NodeProcess::start(c);
    for node in [&a, &b, &c] {
        until_ready(node).await;
        assert_eq!(put(node, "3").await, 204);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_founds_a_cluster_alone_if_it_is_its_own_seed_or_the_operator_says_so() {
    let operator = Operator::new(&[]);
    let start = operator.node("one", &[], &[]);
    let seeds = vec![start.peer.clone()];
    let one = NodeProcess::start(Start { seeds, ..start });
    until_ready(&one).await;
    assert_eq!(put(&one, "all").await, 204);

    // `127.1` is no IP address, but a name that the resolver knows on every machine.
    let start = operator.node("pod", &[], &[]);
    let seeds = vec![start.peer.replace("127.0.0.1", "127.1")];
    let pod = NodeProcess::start(Start { seeds, ..start });
    until_unmet(&pod, "leads only to this node").await;
    let more = vec!["--new-cluster".into()];
    let pod = NodeProcess::start(Start {
        more,
        ..pod.terminate()
    });
    until_ready(&pod).await;
    assert_eq!(put(&pod, "all").await, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_found_a_cluster_if_their_shared_name_leads_to_only_one_of_them() {
    let operator = Operator::new(&[]);
    let mut start = operator.node("pod-0", &[], &[]);
    let seeds = [start.peer.replace("127.0.0.1", "127.1")];
    start.seeds = seeds.to_vec();
    let first = NodeProcess::start(start);
    until_unmet(&first, "leads only to this node").await;
    let second = operator.start("pod-1", &[], &seeds);
    for node in [&first, &second] {
        until_ready(node).await;
        assert_eq!(put(node, "2").await, 204);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_meets_its_cluster_by_the_bundle_of_a_node_that_has_met_it() {
    let operator = Operator::new(SECRET);
    let seeds = [unused_address().to_string()];
    let [ship, boat] = ["ship", "boat"].map(|name| operator.start(name, SECRET, &seeds));
    operator.text(&boat, "", "bundle export -o boat.bundle");
    operator.text(&ship, "", "bundle import boat.bundle");
    until_unmet(&ship, &seeds[0]).await;

    let home = operator.start("home", SECRET, &[]);
    operator.text(&home, "", "token bootstrap --out admin.token");
    operator.text(&home, "admin.token", "bundle export -o home.bundle");
    operator.text(&ship, "", "bundle import home.bundle");
    assert_eq!(put(&ship, "1").await, 401);
    assert!(
        !operator
            .text(&ship, "admin.token", "cluster status")
            .contains(UNMET)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_ran_alone_waits_for_the_seeds_that_it_gets_later() {
    let operator = Operator::new(SECRET);
    let home = operator.start("home", SECRET, &[]);
    operator.text(&home, "", "token bootstrap --out admin.token");
    let home = home.terminate();
    let shop = operator.start("shop", SECRET, &[]);
    operator.text(&shop, "", "kv put early x");
    let mut start = NodeProcess::start(shop.kill_nine()).kill_nine();
    start.seeds = vec![home.peer.clone()];
    let shop = NodeProcess::start(start);
    until_unmet(&shop, &home.peer).await;
    assert_claims_nothing(&operator, &shop).await;

    let home = NodeProcess::start(home);
    operator.text(&home, "admin.token", "cluster wait --members 2");
    assert_eq!(put(&shop, "1").await, 401);
    assert_eq!(
        operator.text(&home, "admin.token", "kv get early").trim(),
        "x"
    );

    // A founder that has had a member needs no seed.
    let seeds = vec![shop.kill_nine().peer];
    let home = NodeProcess::start(Start {
        seeds,
        ..home.kill_nine()
    });
    assert!(
        !operator
            .text(&home, "admin.token", "cluster status")
            .contains(UNMET)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_hub_brings_the_tokens_that_it_made_alone_into_a_cluster() {
    let operator = Operator::new(SECRET);
    let [mut first, mut shop] = ["first", "shop"].map(|name| {
        let node = operator.start(name, SECRET, &[]);
        operator.text(&node, "", &format!("token bootstrap --out {name}.token"));
        node.kill_nine()
    });
    let mut second = operator.node("second", SECRET, &[]);
    let seeds = vec![first.peer.clone(), second.peer.clone()];
    for start in [&mut first, &mut second, &mut shop] {
        start.seeds.clone_from(&seeds);
    }
    let hubs = [first, second].map(NodeProcess::start);
    // A service manager tries again.
    for _ in 0..2 {
        let Err(log) = NodeProcess::try_start(shop.clone()) else {
            panic!("the shop has started");
        };
        assert!(log.contains("tokens before it had seeds"), "{log}");
    }
    for hub in &hubs {
        until_ready(hub).await;
        assert_eq!(put(hub, "1").await, 401);
        assert!(operator.is_accepted(hub, "first.token").await);
        assert!(!operator.is_accepted(hub, "shop.token").await);
    }
    shop.seeds.clear();
    let shop = NodeProcess::start(shop);
    assert!(operator.is_accepted(&shop, "shop.token").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_founder_with_a_silent_seed_hands_out_no_first_token() {
    let operator = Operator::new(SECRET);
    let mut start = operator.node("shop", SECRET, &[]);
    start.more.push("--new-cluster".into());
    let mut start = NodeProcess::start(start).kill_nine();
    start.more.pop();
    start.seeds = vec![operator.node("home", SECRET, &[]).peer];
    let shop = NodeProcess::start(start);
    let refused = operator.run_on(&shop, "", "token bootstrap --out admin.token");
    assert_refused(&refused, "has not joined its seed");
}
