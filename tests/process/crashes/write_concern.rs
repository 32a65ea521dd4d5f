//! A write that two replicas have confirmed survives the loss of any one disk.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use grapevine_client::{Client, ClientOptions, ProblemKind, WriteConcern};
use tokio::task::JoinSet;

use crate::support::{
    process::{NodeProcess, Start},
    program::text_of,
    proxy::{Shape, ShapedProxy},
    wait::{eventually, until},
};

const WRITERS: usize = 16;
/// The links are cut after this number of acknowledged writes.
const WRITES_BEFORE_THE_CUT: usize = 200;
/// Writes spend this time on a link, where a cut destroys them.
const DELAYED: Shape = Shape {
    delay: Duration::from_millis(20),
    bytes_per_second: u64::MAX,
};

fn client(node: &NodeProcess, concern: &str) -> Client {
    let concern = concern.parse().expect("a write concern");
    let options = ClientOptions::default().session(false).rounds(1);
    let options = options.write_concern(concern).node(&node.url());
    options.and_then(ClientOptions::connect).expect("a client")
}

/// Starts a node that its peers reach only through a proxy.
async fn behind_proxy(name: &str, parent: &Path, seeds: &[String]) -> (NodeProcess, ShapedProxy) {
    let mut start = NodeProcess::start(Start::new(name, parent, &[])).terminate();
    let proxy = ShapedProxy::start(start.peer.clone(), DELAYED).await;
    start.seeds = seeds.to_vec();
    let flags = [
        "--advertise-peer",
        &proxy.address(),
        "--write-concern-timeout-ms",
        "1000",
    ];
    start.more.extend(flags.map(Into::into));
    (NodeProcess::start(start), proxy)
}

/// Writes until the node is gone. Returns the keys and the counters whose writes were acknowledged.
async fn write(client: Client, writer: usize, progress: Arc<[AtomicUsize; 2]>) -> Vec<String> {
    let hasty = client.with_write_concern(WriteConcern::ONE);
    let mut acknowledged = Vec::new();
    for number in 0.. {
        let kind = ["value", "counter"][writer % 2];
        let key = format!("{kind}-{writer}-{number}");
        let result = if kind == "value" {
            client.kv().put(&key, "text/plain", "1").await.map(drop)
        } else {
            // The retry writes nothing, and must still wait for the first attempt.
            let _any_result = hasty.counters().increment_once(&key, 1, &key).await;
            client
                .counters()
                .increment_once(&key, 1, &key)
                .await
                .map(drop)
        };
        match result {
            Ok(()) => {
                acknowledged.push(key);
                progress[0].fetch_add(1, Ordering::SeqCst);
            }
            Err(error) if error.problem().is_some() => {
                progress[1].fetch_add(1, Ordering::SeqCst);
            }
            Err(_gone) => break,
        }
    }
    acknowledged
}

async fn lose_a_disk_under_load(replication_factor: Option<&str>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (ann, ann_proxy) = behind_proxy("ann", directory.path(), &[]).await;
    let seeds = [ann_proxy.address()];
    let (bob, bob_proxy) = behind_proxy("bob", directory.path(), &seeds).await;
    let (eve, eve_proxy) = behind_proxy("eve", directory.path(), &seeds).await;
    text_of(&eve.url(), &["cluster", "wait", "--members", "3"]);
    if let Some(factor) = replication_factor {
        text_of(
            &eve.url(),
            &["cluster", "rebalance", "--replication-factor", factor],
        );
    }

    let progress = Arc::<[AtomicUsize; 2]>::default();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(client(&eve, "2"), writer, Arc::clone(&progress)));
    }
    let count = |index: usize| progress[index].load(Ordering::SeqCst);
    eventually("acknowledged writes", async || {
        (count(0) >= WRITES_BEFORE_THE_CUT).then_some(())
    })
    .await;
    let proxies = [ann_proxy, bob_proxy, eve_proxy];
    let before = count(0) + count(1);
    for proxy in &proxies {
        proxy.set_up(false);
    }
    eventually("responses of a node that is cut off", async || {
        (count(0) + count(1) >= before + 2 * WRITERS).then_some(())
    })
    .await;
    fs::remove_dir_all(eve.kill_nine().data).expect("the directory exists");
    for proxy in &proxies {
        proxy.set_up(true);
    }

    let survivor = client(&ann, "1");
    for key in writers.join_all().await.concat() {
        until(&format!("the acknowledged write {key}"), async || {
            let is_there = if key.starts_with("counter") {
                survivor
                    .counters()
                    .get(&key)
                    .await
                    .map(|counter| counter.value.value == 1)
            } else {
                survivor.kv().get(&key).await.map(|value| value.is_some())
            };
            matches!(is_there, Ok(true)).then_some(()).ok_or(is_there)
        })
        .await;
    }
    drop(bob);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn writes_with_two_confirmations_survive_the_loss_of_a_disk() {
    lose_a_disk_under_load(None).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn with_a_layout_writes_with_two_confirmations_survive_the_loss_of_a_disk() {
    lose_a_disk_under_load(Some("2")).await;
}

/// Invariant 27.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_frozen_replica_may_have_received_is_not_hinted() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let replica = NodeProcess::start(Start::new("replica", directory.path(), &[]));
    let mut start = Start::new("gateway", directory.path(), &[replica.seed()]);
    start.more.extend(["--weight", "0"].map(Into::into));
    let gateway = NodeProcess::start(start);
    let url = gateway.url();
    text_of(&url, &["cluster", "wait", "--members", "2"]);
    text_of(&url, &["cluster", "rebalance", "--replication-factor", "1"]);
    let client = client(&gateway, "any");
    let put = async |key: &str| client.kv().put(key, "text/plain", "1").await;
    // A slow test may send the write after the gateway has given the replica up. It then repeats.
    let key = eventually("a write without a response", async || {
        replica.signal("CONT");
        put("open").await.ok()??;
        replica.signal("STOP");
        let key = uuid::Uuid::now_v7().to_string();
        let error = put(&key).await.err()?;
        error.is(ProblemKind::Timeout).then_some(key)
    })
    .await;
    assert!(!text_of(&url, &["cluster", "hints"]).contains(&key));

    replica.kill_nine();
    let hinted = ["kv", "put", "later", "1", "--write-concern", "any"];
    text_of(&url, &hinted);
    let listed = text_of(&url, &["cluster", "hints"]);
    let line = listed.lines().find(|line| line.contains("later"));
    let id = line.and_then(|line| line.split_whitespace().next());
    text_of(
        &url,
        &["cluster", "hints", "--drop", id.expect("it is listed")],
    );
    assert!(!text_of(&url, &["cluster", "hints"]).contains("later"));
}
