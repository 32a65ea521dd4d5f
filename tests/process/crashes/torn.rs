//! A connection that breaks during a large transfer: the node does not claim the incomplete data,
//! does not start again from the beginning, and completes the transfer.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use tokio::task::JoinSet;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients, same_bytes},
    process::{NodeProcess, Start},
    proxy::TearingProxy,
    wait::until,
};

/// The number of values in the transfer.
const VALUES: usize = 160;

/// The size of each value.
const VALUE_BYTES: usize = 32 * 1024;

/// The numbers of bytes after which the connections are cut, one after another.
const CUTS: [usize; 3] = [500_000, 200_000, 1_000_000];

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_transfer_that_is_cut_off_is_completed_and_nothing_is_missing() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let full = NodeProcess::start(Start::new("full", directory.path(), &[]));
    let client = NodeClient::new(full.url());
    fill(&client).await;
    client
        .increment("visits", 42)
        .await
        .expect("the write is acknowledged");

    // The empty node knows only the proxy.
    let proxy = TearingProxy::start(full.seed(), CUTS.to_vec()).await;
    let empty = NodeProcess::start(Start::new("empty", directory.path(), &[proxy.address()]));
    until("a connection that was cut off", async || {
        (proxy.torn() > 0).then_some(()).ok_or("none yet")
    })
    .await;
    // The connections that were cut off brought only a part.
    let behind = NodeClient::new(empty.url());
    let stored = behind
        .whole_list("/v1/kv?limit=1000")
        .await
        .expect("the node serves in the meantime");
    assert!(stored.len() < VALUES, "the transfer was already complete");

    let nodes = [full, empty];
    let clients = clients(&nodes);
    all_agree(&clients).await;
    eprintln!("{} connections were cut off", proxy.torn());
    for index in 0..VALUES {
        let bytes = same_bytes(&clients, &format!("/v1/kv/{}", key(index))).await;
        assert_eq!(bytes, value(index).into_bytes());
    }
    same_bytes(&clients, "/v1/counters/visits").await;
}

async fn fill(client: &NodeClient) {
    let mut writers = JoinSet::new();
    for writer in 0..8 {
        let client = client.clone();
        writers.spawn(async move {
            for index in (writer..VALUES).step_by(8) {
                client
                    .put_kv(&key(index), &value(index))
                    .await
                    .expect("the write is acknowledged");
            }
        });
    }
    writers.join_all().await;
}

fn key(index: usize) -> String {
    format!("large-{index:03}")
}

/// Returns a text that compression cannot make much shorter.
fn value(index: usize) -> String {
    let mut bytes = vec![0; VALUE_BYTES / 4 * 3];
    let mut stream = blake3::Hasher::new()
        .update(&index.to_le_bytes())
        .finalize_xof();
    stream.fill(&mut bytes);
    BASE64_STANDARD.encode(bytes)
}
