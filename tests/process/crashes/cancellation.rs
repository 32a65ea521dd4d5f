//! The Rust client keeps working when its futures are dropped, and when its node dies or freezes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::{FutureExt as _, TryFutureExt as _, future::LocalBoxFuture};
use grapevine::{
    Client, ClientError, ClientOptions, Condition, ContactsFile, ExportFormat, Fields, Node,
};
use serde_json::json;
use tokio::{io::sink, time::timeout};

use crate::support::{
    process::{NodeProcess, Start},
    proxy::{Shape, ShapedProxy},
    wait::{DEADLINE, cancel_at, eventually, until},
};

const TICK: Duration = Duration::from_millis(50);

fn client(nodes: &[String]) -> Result<Client> {
    let options = nodes
        .iter()
        .try_fold(ClientOptions::default(), |options, node| options.node(node))?;
    Ok(options.connect()?)
}

async fn node_with_http(name: &str) -> Result<(Node, String)> {
    let node = Node::builder(name)
        .temporary()
        .http(([127, 0, 0, 1], 0).into())
        .start()
        .await?;
    let address = node.http_addr().context("no address")?.to_string();
    Ok((node, address))
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_feeds_leave_a_failed_node_however_short_the_timeout_around_them() -> Result<()>
{
    let directory = tempfile::tempdir()?;
    let first = NodeProcess::start(Start::new("first", directory.path(), &[]));
    let second = NodeProcess::start(Start::new("second", directory.path(), &[first.seed()]));
    let nodes = [first.url(), second.url()];
    let mut changes = client(&nodes)?.watch(None, None, None).await?;
    // A new feed can write a checkpoint, which the other node needs to continue it.
    client(&nodes[1..])?.cluster().converged(DEADLINE).await?;

    first.signal("STOP");
    let began = Instant::now();
    let impatient = client(&nodes)?;
    // The client's own timeout is 35 s.
    timeout(Duration::from_secs(20), client(&nodes)?.kv().get("k")).await??;
    println!("the failover took {:?}", began.elapsed());
    until("a read", async || {
        timeout(TICK, impatient.kv().get("k")).await
    })
    .await?;

    first.kill_nine();
    impatient.kv().put("k", "text/plain", "v").await?;
    let polling = async {
        loop {
            if let Ok(change) = timeout(TICK, changes.next()).await {
                return change;
            }
        }
    };
    assert_eq!(
        timeout(DEADLINE, polling).await?.context("no change")??.key,
        "k"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_link_is_not_taken_for_a_frozen_node() -> Result<()> {
    let shape = Shape {
        delay: Duration::from_millis(1_500),
        bytes_per_second: u64::MAX,
    };
    let (first, one) = node_with_http("a").await?;
    let (_second, other) = node_with_http("b").await?;
    first.kv().put("k", "text/plain", "only here").await?;
    let one = ShapedProxy::start(one, shape).await;
    let other = ShapedProxy::start(other, shape).await;
    assert!(
        client(&[one.address(), other.address()])?
            .kv()
            .get("k")
            .await?
            .is_some()
    );
    Ok(())
}

/// Returns a call of each kind: all other methods send one request, as the first two here do.
fn calls(client: &Client) -> Vec<LocalBoxFuture<'_, Result<(), ClientError>>> {
    macro_rules! boxed {
        ($($call:expr),*) => { vec![$(async { $call.map_ok(drop).await }.boxed_local()),*] };
    }
    let file = ContactsFile::from_bytes("Name\nAda\n", "text/csv");
    boxed![
        client.kv().get("k"),
        client.maps().put(
            "map",
            &Fields::from_iter([("a".into(), json!(1))]),
            None,
            &Condition::None
        ),
        client.counters().increment_once("once", 1, "the same key"),
        client
            .table("")
            .update("map", |fields: &mut Fields| fields["a"] = json!(2)),
        client.table::<Fields>("").conflicts("map"),
        client.table::<Fields>("").watch(None),
        client.topics().follow("news", None),
        client.contacts().import_file(file, drop),
        client
            .contacts()
            .export(ExportFormat::Csv, None, &mut sink(), drop),
        client.bundles().export(None, &mut sink(), drop),
        client.trash().restore_since(std::time::UNIX_EPOCH, |_| {}),
        client.cluster().converged(DEADLINE),
        client.leases().follow("job"),
        client.leases().elect("job", "me", Duration::from_secs(3))
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_can_be_dropped_at_each_await_point() -> Result<()> {
    let (node, address) = node_with_http("a").await?;
    node.leases().set_voters(&["a".into()], false).await?;
    for client in [node.client(), client(&[address])?] {
        for call in 0..calls(&client).len() {
            for point in 0.. {
                if let Some(result) = cancel_at(point, calls(&client).remove(call)).await {
                    result.with_context(|| format!("call {call} after {point} drops"))?;
                    break;
                }
            }
        }
        assert_eq!(client.counters().get("once").await?.value.value, 1);
    }
    eventually("the end of the lease", async || {
        node.leases().get("job").await.ok().filter(Option::is_none)
    })
    .await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_feeds_lose_nothing_when_their_calls_are_dropped() -> Result<()> {
    let (_node, address) = node_with_http("a").await?;
    let client = client(&[address])?;
    let mut changes = client.watch(None, None, None).await?;
    let keys: Vec<_> = (0..1_200).map(|number| format!("{number:04}")).collect();
    for keys in keys.chunks(100) {
        let writes = keys
            .iter()
            .map(|key| json!({"collection": "counters", "op": "increment", "key": key, "by": 1}));
        client.batch(&writes.collect::<Vec<_>>()).await?;
    }
    let mut list = client.counters().list("");
    let mut unseen = keys.clone();
    for point in 0.. {
        if let Some(counters) = cancel_at(point, list.take(usize::MAX)).await {
            assert!(counters?.iter().map(|counter| &counter.key).eq(&keys));
            break;
        }
    }
    while !unseen.is_empty() {
        if let Some(change) = timeout(DEADLINE, cancel_at(1, changes.next())).await? {
            let change = change.context("no change")??;
            unseen.retain(|key| *key != change.key);
        }
    }
    Ok(())
}
