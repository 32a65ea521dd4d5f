//! The clients of healthy nodes do not notice one sick replica.

use std::{
    fs,
    time::{Duration, Instant},
};

use rand::{RngExt as _, distr::Alphanumeric};
use reqwest::Method;
use serde_json::json;

use super::{
    cluster::{Cluster, Fault, SICK},
    load::{Load, assert_counted_once},
};
use crate::support::wait::eventually;

/// Requests that begin this long after a fault must succeed.
const NOTICED_WITHIN: Duration = Duration::from_secs(5);
/// A node without partitions, and three that have all.
const BEHIND_GATEWAY: [&str; 4] = ["--weight 0", "", "", ""];

async fn assert_named(cluster: &Cluster, condition: &str) {
    assert!(cluster.client(SICK).get("/readyz").await.is_err());
    let status = cluster.run("cluster status");
    assert!(
        status.contains(&format!("not ready: n1 ({condition})")),
        "{status}"
    );
    let layout = cluster.run("cluster layout");
    let (_, backup) = layout
        .split_once("a complete backup needs")
        .expect("a backup");
    assert!(
        layout.contains("n1 cannot write") && !backup.contains("n1"),
        "{layout}"
    );
    let metrics = cluster.client(0).bytes(Method::GET, "/metrics", None).await;
    let series = format!(r#"grapevine_peer_condition{{peer="n1",condition="{condition}"}} 1"#);
    assert!(String::from_utf8_lossy(&metrics.expect("metrics")).contains(&series));
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn an_idle_cluster_notices_a_sick_disk_and_uses_the_other_replicas_until_it_has_caught_up() {
    let cluster = Cluster::start(&["--weight 0", "", "", "", "--weight 0"], 3).await;
    for fault in [Fault::Fails, Fault::Hangs, Fault::Full] {
        let cause = cluster.begin(fault);
        let condition = fault.condition();
        cluster.until_condition(SICK, condition).await;
        // A full disk still takes values that are not longer than the stored ones.
        let value = condition.repeat(if fault == Fault::Full { 9 } else { 1 });
        cluster.fill(&value, "majority").await;
        cluster.assert_values(4, &value).await;
        assert_named(&cluster, condition).await;
        fs::remove_file(cause).expect("the fault ends");
        cluster.until_condition(SICK, "healthy").await;
        cluster.assert_values(SICK, &value).await;
    }
    let log = cluster.nodes[&SICK].logged();
    assert!(!log.contains("replaces a member"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_commit_failed_still_lists_itself_as_alive() {
    let cluster = Cluster::unsharded(&[""; 2]).await;
    cluster.begin(Fault::Fails);
    // The write arrives by sync, usually before the node tests its idle disk.
    cluster.write("PUT", "/v1/kv/k", "1", &json!(1)).await;
    cluster.until_condition(SICK, "disk_failed").await;
    let status = cluster.client(SICK).get("/v1/cluster").await;
    let ourselves = &status.expect("a status")["members"][SICK];
    assert_eq!(ourselves["alive"], true, "{ourselves}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_whose_disk_has_recovered_waits_ten_seconds_for_the_peer_with_its_missing_writes() {
    let mut cluster = Cluster::unsharded(&[""; 2]).await;
    let cause = cluster.begin(Fault::Fails);
    let began = Instant::now();
    cluster.write("PUT", "/v1/kv/k", "1", &json!(1)).await;
    cluster.until_condition(SICK, "disk_failed").await;
    cluster.kill(0).await;
    fs::remove_file(cause).expect("the fault ends");
    cluster.until_condition(SICK, "healthy").await;
    assert!(began.elapsed() >= Duration::from_secs(10));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes, and mounts a tmpfs: see .ci/nightly sharding"]
async fn requests_succeed_five_seconds_after_each_fault_of_a_disk_and_count_once() {
    let cluster = Cluster::start(&[""; 5], 3).await;
    for fault in [Fault::Fails, Fault::Hangs, Fault::Full] {
        println!("{fault:?}");
        let loads = [0, 2, 3].map(|number| Load::start(&cluster.nodes[&number]));
        loads[0].until_rounds(20, Instant::now()).await;
        let cause = cluster.begin(fault);
        let noticed = Instant::now() + NOTICED_WITHIN;
        // A request to the hanging disk would reach its timeout meanwhile.
        loads[0].until_rounds(600, noticed).await;
        fs::remove_file(cause).expect("the fault ends");
        cluster.until_all_ready().await;
        let mut rounds = Vec::new();
        for load in loads {
            rounds.extend(load.finish(noticed).await);
        }
        cluster.run("cluster wait");
        assert_counted_once(&cluster.client(SICK), &rounds).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_planned_stop_fails_no_request_and_the_restarted_node_serves_no_old_value() {
    let mut flags = BEHIND_GATEWAY;
    flags[2] = "--drain-notice-ms 500";
    let mut cluster = Cluster::start(&flags, 3).await;
    let began = Instant::now();
    let load = Load::with_max_rounds(&cluster.nodes[&0], 2);
    for (number, value) in [(1, "second"), (2, "third")] {
        load.until_rounds(5, Instant::now()).await;
        let start = cluster.take(number).terminate();
        cluster.fill(value, "majority").await;
        cluster.restart(number, start);
        cluster.assert_values(0, value).await;
        cluster.until_all_ready().await;
    }
    let rounds = load.finish(began).await;
    cluster.run("cluster wait");
    assert_counted_once(&cluster.client(0), &rounds).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(root_tests), ignore = "mounts a tmpfs: run .ci/run as root")]
async fn a_node_with_a_full_disk_does_not_download_the_same_data_again() {
    let cluster = Cluster::unsharded(&[""; 2]).await;
    let ballast = cluster.begin(Fault::Full);
    let value: String = rand::rng()
        .sample_iter(Alphanumeric)
        .take(500)
        .map(char::from)
        .collect();
    cluster.fill(&value, "1").await;
    cluster.until_condition(SICK, "disk_full").await;
    let client = cluster.client(SICK);
    let received_after = async |seconds| {
        let began = Instant::now();
        eventually("the end of the measurement", async || {
            (began.elapsed().as_secs() >= seconds).then_some(())
        })
        .await;
        let status = client.get("/v1/cluster").await.expect("a status");
        status["members"][0]["received_bytes"]
            .as_u64()
            .expect("a number")
    };
    // The first pull finds that nothing fits. Without a pause, the next follows within 8 s.
    let before = received_after(4).await;
    let after = received_after(9).await;
    assert!(after - before < 2_000, "{before} to {after}");
    fs::remove_file(ballast).expect("the fault ends");
    cluster.run("cluster wait --for 30");
    cluster.assert_values(SICK, &value).await;
}
