//! Replacements and repairs keep all data, and move only what is missing.

use std::time::Instant;

use serde_json::Value;

use super::{
    cluster::{Cluster, Fault, SICK},
    load::{Load, assert_counted_once},
};
use crate::support::{process::NodeProcess, program::text_of, wait::until};

fn member(cluster: &Cluster, name: &str) -> Value {
    let layout = cluster.json("cluster layout");
    let mut members = layout["members"].as_array().into_iter().flatten();
    members
        .find(|member| member["name"] == name)
        .expect("a member")
        .clone()
}

fn owned(cluster: &Cluster, name: &str) -> u64 {
    member(cluster, name)["owns"]
        .as_array()
        .expect("a list")
        .len() as u64
}

/// Returns the numbers of bootstraps and releases in a plan.
fn moves(plan: &Value) -> [u64; 2] {
    let members = plan["members"].as_array().expect("a list");
    ["bootstraps", "releases"].map(|kind| {
        members
            .iter()
            .filter_map(|member| member[kind].as_u64())
            .sum()
    })
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn two_nodes_with_empty_disks_are_ready_only_when_they_have_the_partitions_of_their_names() {
    let mut cluster = Cluster::start(&[""; 3], 3).await;
    cluster.wipe(&[0, 1], NodeProcess::kill_nine);
    cluster.until_ready(0).await;
    cluster.until_ready(1).await;
    cluster.kill(2).await;
    for name in ["n0", "n1"] {
        assert_eq!(owned(&cluster, name), 253);
    }
    cluster.kill(1).await;
    cluster.assert_values(0, "first").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_replacement_without_seeds_is_not_ready_before_the_others_have_found_it() {
    let mut cluster = Cluster::start(&[""; 2], 2).await;
    let start = cluster.kill(0).await;
    std::fs::remove_dir_all(&start.data).expect("the disk is wiped");
    cluster.nodes.insert(0, NodeProcess::start(start));
    cluster.until_ready(0).await;
    cluster.kill(1).await;
    cluster.assert_values(0, "first").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_replacement_never_begins_a_partition_empty_unless_that_loss_is_accepted() {
    let mut cluster = Cluster::start(&[""; 2], 1).await;
    // The first acceptance does not cover the second loss.
    for _ in 0..2 {
        cluster.wipe(&[1], NodeProcess::kill_nine);
        until("the reason", async || {
            let reason = cluster
                .client(1)
                .get("/readyz")
                .await
                .expect_err("it is not ready")
                .0;
            reason.contains("--accept-loss").then_some(()).ok_or(reason)
        })
        .await;
        cluster.assert_refused(0, "cluster wait --for 1", "--accept-loss");
        cluster.run("cluster rebalance --accept-loss --yes");
        cluster.until_ready(1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_repair_moves_only_the_lost_copies_while_another_member_is_down() {
    let mut cluster = Cluster::start(&[""; 5], 3).await;
    let lost = owned(&cluster, "n4");
    cluster.kill(4).await;
    let down = cluster.kill(3).await;
    cluster.add(5, "");
    cluster.until_all_ready().await;
    cluster.assert_refused(0, "cluster replace n2 n5", "n2 is alive");
    assert_eq!(moves(&cluster.json("cluster replace n4 n5")), [lost, 0]);
    assert_eq!(owned(&cluster, "n5"), lost);

    cluster.kill(5).await;
    cluster.run("cluster forget n5");
    cluster.assert_refused(0, "cluster wait --live --for 0", "cluster replace n5 NEW");
    assert_eq!(moves(&cluster.json("cluster rebalance")), [lost, 0]);
    cluster.assert_values(0, "first").await;
    cluster.fill("second", "majority").await;
    cluster.restart(3, down);
    cluster.run("cluster wait --members 4");
    cluster.assert_values(3, "second").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_second_leave_is_refused_and_a_stopped_node_without_partitions_blocks_nothing() {
    let mut cluster = Cluster::start(&["", "", "", "", "--weight 0"], 2).await;
    cluster.kill(4).await;
    // The first node cannot finish while an owner is down.
    let down = cluster.kill(3).await;
    let begun = cluster
        .client(2)
        .bytes(reqwest::Method::POST, "/v1/cluster/leave?wait=0s", None)
        .await;
    assert!(begun.is_err_and(|error| error.0.contains("they keep moving")));
    cluster.assert_refused(1, "cluster leave", "n2 is leaving");
    cluster.restart(3, down);
    text_of(&cluster.nodes[&2].url(), &["cluster", "leave"]);
    cluster.kill(2).await;
    cluster.assert_values(0, "first").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn a_new_node_relieves_one_whose_disk_is_full() {
    let mut cluster = Cluster::start(&[""; 3], 2).await;
    cluster.begin(Fault::Full);
    cluster.until_condition(SICK, "disk_full").await;
    cluster.fill("longer than the first", "1").await;
    cluster.add(3, "");
    cluster.until_condition(3, "healthy").await;
    let report = cluster.run("cluster rebalance");
    assert!(
        report.contains("the moves are done, but n1 cannot write"),
        "{report}"
    );
    assert!(owned(&cluster, "n1") < 130);
    cluster.assert_values(3, "longer than the first").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: see .ci/nightly sharding"]
async fn all_nodes_get_empty_disks_in_turn_under_load_and_no_request_fails() {
    let mut cluster = Cluster::start(&[""; 5], 3).await;
    let mut rounds = Vec::new();
    for number in 0..5 {
        let began = Instant::now();
        let loads = [1, 2, 4].map(|offset| Load::start(&cluster.nodes[&((number + offset) % 5)]));
        cluster.wipe(&[number], NodeProcess::terminate);
        cluster.until_ready(number).await;
        println!("n{number} is ready after {:?}", began.elapsed());
        for load in loads {
            rounds.extend(load.finish(began).await);
        }
    }
    cluster.run("cluster wait");
    cluster.assert_values(0, "first").await;
    assert_counted_once(&cluster.client(0), &rounds).await;
}
