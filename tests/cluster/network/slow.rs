//! A peer that stops reading takes a bounded amount of memory and does not slow the others down.

use std::{io, time::Duration};

use grapevine_cluster::{
    driver::DriverConfig,
    transport::{Connection, Connector, LinkConfig},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split},
    sync::watch,
};

use crate::support::{
    nodes::{Kind, MemoryNetwork, TestCluster, TestNode, all_equal, get, put, put_many},
    wait::eventually,
};

const WRITES: usize = 20_000;
const VALUE_BYTES: usize = 500;

/// Maximum bytes of pushes that may wait for one peer: far less than the test writes.
const MAX_PUSH_BYTES: usize = 1024 * 1024;

/// Maximum bytes of other messages that may wait for one peer. Eve still compares her data with
/// Ann's, and the responses wait.
const MAX_REPLY_BYTES: usize = 512 * 1024;

/// Connects within a network. The test can hold back everything that is sent to one address.
#[derive(Clone)]
struct StallingConnector {
    inner: MemoryNetwork,
    slow: String,
    flows: watch::Receiver<bool>,
}

#[async_trait::async_trait]
impl Connector for StallingConnector {
    async fn connect(&self, address: &str) -> io::Result<Connection> {
        let connection = self.inner.connect(address).await?;
        if address != self.slow {
            return Ok(connection);
        }
        let Connection {
            mut reading,
            mut writing,
            remote,
        } = connection;
        let (near, far) = duplex(1024);
        let (mut sent, mut heard) = split(far);
        let mut flows = self.flows.clone();
        tokio::spawn(async move {
            let mut chunk = [0; 1024];
            while let Ok(read) = sent.read(&mut chunk).await {
                let open = flows.wait_for(|flows| *flows).await.is_ok();
                if read == 0 || !open || writing.write_all(&chunk[..read]).await.is_err() {
                    break;
                }
            }
            let _ended = writing.shutdown().await;
        });
        tokio::spawn(async move {
            let _ended = copy(&mut reading, &mut heard).await;
            let _ended = heard.shutdown().await;
        });
        let (reading, writing) = split(near);
        Ok(Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote,
        })
    }
}

/// Never closes the link to a peer that does not read.
fn patient(config: &mut DriverConfig) {
    config.link = LinkConfig {
        silent_after: Duration::from_secs(600),
        stalled_after: Duration::from_secs(600),
        max_push_bytes: MAX_PUSH_BYTES,
        max_reply_bytes: MAX_REPLY_BYTES,
        ..LinkConfig::default()
    };
}

/// The number of bytes that wait for the peer with the longest queue.
async fn waiting_bytes(peer: &TestNode) -> usize {
    let reports = peer.driver().peers.all().await;
    let waiting = reports.iter().map(|report| report.waiting_bytes);
    waiting.max().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_peer_that_stops_reading_takes_bounded_memory_and_slows_nobody_down() {
    let site = TestCluster::with_kind(Kind::InMemory);
    let (flow, flows) = watch::channel(true);
    let holding = StallingConnector {
        inner: site.network(),
        slow: "eve".to_owned(),
        flows,
    };
    let start = |name| site.start(name, &[]).driver(patient);
    let ann = start("ann").connector(holding).await;
    let bob = start("bob").await;
    let eve = start("eve").await;
    ann.knows(&["bob", "eve"]);
    eventually("both are up", async || (ann.up().await == 2).then_some(())).await;
    all_equal(&[&ann, &eve]).await;

    flow.send_replace(false);
    let store = ann.store().clone();
    let writing = tokio::spawn(async move {
        let keys = (0..WRITES).map(|number| format!("key-{number}"));
        put_many(&store, keys, &[7; VALUE_BYTES]).await;
    });
    let mut max = 0;
    while !writing.is_finished() {
        max = max.max(waiting_bytes(&ann).await);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    writing.await.expect("the writer task does not panic");
    // Bob reads, and gets everything while nothing reaches Eve.
    all_equal(&[&ann, &bob]).await;
    max = max.max(waiting_bytes(&ann).await);
    assert!(get(eve.store(), &format!("key-{}", WRITES - 1)).is_none());
    let totals = ann.driver().totals().traffic;
    assert!(totals.fell_behind >= 1, "{totals:?}");
    assert!(totals.pushes_dropped > 0, "{totals:?}");
    let bound = MAX_PUSH_BYTES + MAX_REPLY_BYTES;
    assert!(max <= bound, "{max} bytes waited for a peer");
    eprintln!("at most {max} bytes waited: {totals:?}");

    flow.send_replace(true);
    all_equal(&[&ann, &eve]).await;
    // Eve gets pushes again, from the first write after she has pulled.
    eventually("a push", async || {
        let before = ann.driver().totals().traffic.pushes_dropped;
        put(ann.store(), "again", b"value").await;
        all_equal(&[&ann, &eve]).await;
        (ann.driver().totals().traffic.pushes_dropped == before).then_some(())
    })
    .await;
    for peer in [ann, bob, eve] {
        peer.shutdown().await;
    }
}
