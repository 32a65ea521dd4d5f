//! Gives a data directory the history of many starts, without making them.
//! `benches/system/age.py` uses it too.

use std::{path::Path, sync::Arc, time::Instant};

use grapevine_contacts::STORE_HOOKS;
use grapevine_crdt::raw::{Dot, Entity, PnCounterView, Seq, Timestamp, VersionVector};
use grapevine_model::{
    Checkpoint, CheckpointKey, Claim, Collection, Cut, EntityCells, EntityId, Frontier, Op,
    PartitionId, StoredWrites, kv,
};
use grapevine_store::{Store, StoreOptions};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::json;

use super::{TestResult, incarnation};
use crate::support::{
    client::{NodeClient, http_client},
    nodes::{TestCluster, all_equal, close, root, url},
    responses::{expect, send},
    wait::{DEADLINE, POLL_INTERVAL, eventually},
};

/// The time between two starts. 5,000 starts take three years.
const START_PERIOD_MS: u64 = 5 * 60 * 60 * 1_000;
/// The starts of the last month still have their checkpoints.
const STARTS_WITH_CHECKPOINTS: u64 = 150;

/// Each of `starts` has written to every partition. One key-value of each is left, and its count on
/// the counter `aged`. Each of `crashes` has only entered the member list.
async fn write_history(directory: &Path, starts: u64, crashes: u64) -> TestResult {
    let now_ms = SystemClock.unix_ms();
    let first_writes = |count, seq| -> VersionVector {
        (0..count)
            .map(|number| (incarnation(number), Seq::new(seq)))
            .collect()
    };
    let mut entities = Vec::new();
    let mut writes = StoredWrites::default();
    let empty = Entity::default();
    let mut vector = VersionVector::default();
    let mut counts = Vec::new();
    for number in 0..starts {
        let replica = incarnation(number);
        let unix_ms = now_ms - (starts - number) * START_PERIOD_MS;
        let dot = |seq| Dot::new(replica, Seq::new(seq));
        let time = Timestamp::from_unix_ms(unix_ms);
        let value = kv::put(
            &empty,
            kv::encode("text/plain", b"old", None)?,
            dot(2),
            time,
        );
        entities.push((
            EntityId::new(Collection::Kv, format!("old-{number}"))?,
            value,
        ));
        counts.extend(PnCounterView::new(&empty, 0).add(1, None, dot(3), time)?);
        vector.advance(replica, Seq::new(3));
        if starts - number <= STARTS_WITH_CHECKPOINTS {
            writes.update(&Cut::from_vectors(
                PartitionId::all().map(|id| (id, &vector)),
            ));
            let checkpoint = Checkpoint::new(&writes, |other| other == replica);
            // The oldest incarnation that is left was running when its positions became old.
            for (commit, unix_ms) in [(2, unix_ms), (3, unix_ms + START_PERIOD_MS - 1)] {
                let id = Checkpoint::id(replica.into(), CheckpointKey { commit, unix_ms });
                entities.push((id, vec![checkpoint.put(dot(commit), time)]));
            }
        }
    }
    entities.push((EntityId::new(Collection::Counters, "aged")?, counts));
    let store = Store::open(
        StoreOptions::new(directory, STORE_HOOKS),
        Arc::new(SystemClock),
    )?;
    for partition in PartitionId::all().filter(|partition| *partition != PartitionId::tokens()) {
        let count = starts
            + if partition == PartitionId::member_list() {
                crashes
            } else {
                0
            };
        let frontier = Frontier {
            vector: first_writes(count, 1),
            ..Frontier::default()
        };
        let cells = entities.extract_if(.., |(id, _)| id.partition() == partition);
        let op = Op {
            partition,
            entities: cells
                .map(|(id, cells)| EntityCells {
                    id,
                    fence: None,
                    cells,
                })
                .collect(),
            claim: Claim::Absorb {
                vector: first_writes(count, 3),
                frontier,
            },
        };
        store
            .enqueue(op, Timestamp::from_unix_ms(now_ms))
            .await?
            .await??;
    }
    store.close().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "benches/system/age.py runs it"]
async fn write_a_history() -> TestResult {
    let directory = std::env::var("HISTORY_DIRECTORY")?;
    let number = |name| std::env::var(name).unwrap_or_default().parse();
    write_history(directory.as_ref(), number("STARTS")?, number("CRASHES")?).await
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_joins_an_old_cluster_and_serves_its_sessions_with_a_layout_too() -> TestResult {
    let site = TestCluster::new();
    write_history(&site.data("ann"), 70, 66_000).await?;
    let ann = site.start("ann", &[]).await;
    let bob = site.start("bob", &[&ann]).await;
    // This copy alone can take longer than the usual deadline on a busy machine.
    let deadline = Instant::now() + 5 * DEADLINE;
    let mut checks = tokio::time::interval(10 * POLL_INTERVAL);
    while root(&ann) != root(&bob) {
        assert!(Instant::now() < deadline, "Bob does not get the history");
        checks.tick().await;
    }
    all_equal(&[&ann, &bob]).await;
    let at_bob = NodeClient::new(url(&bob));
    for is_sharded in [false, true] {
        let post = |path, body| {
            http_client()
                .post(format!("{}{path}", url(&ann)))
                .json(&body)
        };
        if is_sharded {
            let rebalance = || {
                send(post(
                    "/v1/cluster/rebalance",
                    json!({"replication_factor": 1}),
                ))
            };
            eventually("a layout", async || {
                rebalance().await.error_for_status().ok()
            })
            .await;
        }
        let changes = async |query: String| {
            eventually("changes", async || {
                at_bob
                    .get(&format!("/v1/changes?limit=1000{query}"))
                    .await
                    .ok()
            })
            .await
        };
        let position = changes(String::new()).await["token"].clone();
        // A session that has written to so many partitions names a moment.
        let put = |number| json!({"collection": "kv", "op": "put", "key": format!("{is_sharded}-{number}"), "text": "new"});
        let written = send(post(
            "/v1/batch",
            json!({"writes": (0..300).map(put).collect::<Vec<_>>()}),
        ))
        .await;
        let list = eventually("the session is served", async || {
            let list = http_client().get(format!(
                "{}/v1/kv?limit=1000&prefix={is_sharded}",
                url(&bob)
            ));
            let list = list.header("grapevine-token", &written.headers()["grapevine-token"]);
            send(list).await.error_for_status().ok()
        });
        let list = expect(list.await, 200).await;
        let page = changes(format!(
            "&since={}",
            position.as_str().ok_or("no position")?
        ))
        .await;
        assert_eq!(
            [list, page].map(|body| body["items"].as_array().map(Vec::len)),
            [Some(300); 2]
        );
    }
    close(vec![ann, bob]).await;
    Ok(())
}
