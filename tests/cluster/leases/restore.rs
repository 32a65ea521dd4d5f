//! Fencing tokens go on rising after the restore of a whole cluster.

use std::{fs, sync::Arc};

use grapevine_cluster::make_copy;
use grapevine_config::NodeConfig;
use grapevine_contacts::STORE_HOOKS;
use grapevine_store::{
    Store,
    bundle::{FileKeys, restore},
};
use grapevine_util::clock::{SystemClock, WallClock};
use reqwest::Method;
use serde_json::json;
use tokio::{runtime::Handle, task::spawn_blocking};

use super::sites::Response;
use crate::support::{
    client::{NodeClient, http_client},
    nodes::{TestCluster, TestNode, secrets, url},
};

const MIN_TOKEN: u64 = 5_000_000_000_000_000;
const DAY_S: i64 = 86_400;

/// The system clock, shifted by seconds.
struct OffsetClock(i64);

impl WallClock for OffsetClock {
    fn unix_ms(&self) -> u64 {
        SystemClock.unix_ms().saturating_add_signed(self.0 * 1_000)
    }
}

/// Makes `node` the only voter.
async fn set_voter(node: &TestNode, min_token: u64) -> Response {
    let body = json!({"voters": [node.name()], "min_token": min_token});
    let request = http_client().put(url(node) + "/v1/cluster/voters");
    Response::fetch(request.json(&body)).await
}

async fn first_token(node: &TestNode, min_token: u64) -> u64 {
    set_voter(node, min_token).await.assert_success();
    let request = http_client().post(url(node) + "/v1/leases/job/acquire");
    let request = request.json(&json!({"holder": "worker"}));
    Response::fetch(request).await.token()
}

async fn back_up(node: &TestNode) -> Vec<u8> {
    let client = NodeClient::new(url(node));
    let backup = client.bytes(Method::GET, "/v1/backup", None).await;
    backup.expect("the node makes a backup")
}

/// Starts a node from `backup`, with a clock that is `offset_s` ahead, and passes it to `test`.
async fn restored<T>(backup: &[u8], offset_s: i64, test: impl AsyncFnOnce(&TestNode) -> T) -> T {
    let site = TestCluster::new();
    let clock = Arc::new(OffsetClock(offset_s));
    let file = site.data("backup");
    let data = site.data("new");
    fs::write(&file, backup).expect("the file is written");
    let keys = FileKeys {
        secrets: secrets().keys(""),
        ..FileKeys::default()
    };
    let forget_members = |store: &Store| {
        let copied = Handle::current().block_on(make_copy(store));
        copied.map(drop).map_err(std::io::Error::other)
    };
    let restore_clock = clock.clone();
    let file = fs::File::open(file).expect("the backup exists");
    let restoring = move || {
        restore(
            &file,
            &keys,
            &data,
            restore_clock,
            STORE_HOOKS,
            forget_members,
        )
    };
    let result = spawn_blocking(restoring).await.expect("it does not panic");
    result.expect("the backup is restored");
    let config = NodeConfig {
        max_clock_skew_ms: 3_600_000,
        ..site.config("new", &[])
    };
    let node = TestNode::start(config).clock(clock).await;
    let result = test(&node).await;
    node.shutdown().await;
    result
}

/// Returns the first token of a restored node, and its backup.
async fn go_on(backup: &[u8], offset_s: i64) -> (u64, Vec<u8>) {
    let test = async |node: &TestNode| (first_token(node, 0).await, back_up(node).await);
    restored(backup, offset_s, test).await
}

/// Returns the first token of a new node, and its backup.
async fn original(min_token: u64) -> (u64, Vec<u8>) {
    let site = TestCluster::new();
    let node = site.start("old", &[]).await;
    let result = (first_token(&node, min_token).await, back_up(&node).await);
    node.shutdown().await;
    result
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn tokens_rise_with_each_restore_and_with_the_age_of_the_backup() {
    for min_token in [0, MIN_TOKEN, (1 << 53) - (1 << 48) - 1] {
        let (old, backup) = original(min_token).await;
        assert_eq!(old, min_token + 1);
        let (today, _) = go_on(&backup, 0).await;
        assert!(today > old + (15 << 40), "{today} after {old}");
        let (tomorrow, second_backup) = go_on(&backup, DAY_S).await;
        assert!(tomorrow > today + 100_000 * DAY_S.unsigned_abs());
        let (last, _) = go_on(&second_backup, DAY_S).await;
        assert!(tomorrow < last && last < 1 << 53, "{last} after {tomorrow}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_a_shard_that_does_not_vote_has_the_least_token_of_a_working_ensemble() {
    let site = TestCluster::new();
    let gateway = site.start("gateway", &[]).secret().sharded(2, 1).await;
    set_voter(&gateway, 0).await.assert_success();
    set_voter(&gateway, MIN_TOKEN).await.assert_success();
    let backup = back_up(&gateway.replicas[1]).await;
    gateway.shutdown().await;
    assert!(go_on(&backup, 0).await.0 > MIN_TOKEN);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_go_on_after_a_backup_that_shows_no_use_of_leases() {
    let site = TestCluster::new();
    let node = site.start("old", &[]).await;
    let backup = back_up(&node).await;
    let old = first_token(&node, 0).await;
    node.shutdown().await;
    assert!(go_on(&backup, 0).await.0 > old);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_behind_the_backup_or_leaves_no_room_needs_the_least_token() {
    let (old, backup) = original((1 << 53) - (1 << 48) - 1).await;
    for offset_s in [-300, 90 * 365 * DAY_S] {
        restored(&backup, offset_s, async |node| {
            set_voter(node, 0).await.assert_conflict("--min-token");
            // A number that is too small does not lower the floor.
            assert!(first_token(node, 7).await > old);
        })
        .await;
    }
}
