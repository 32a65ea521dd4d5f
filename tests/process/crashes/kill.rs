//! A node that dies by `kill -9` in the middle of writes: no acknowledged write is lost, the other
//! nodes do not fail, and no increment counts twice when the node comes back.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Instant,
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use tokio::task::JoinSet;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, clients, joined, same_bytes},
    process::{NodeProcess, Start},
    wait::{POLL_INTERVAL, until},
};

/// The number of clients that write to each node.
const WRITERS_PER_NODE: usize = 4;

/// The number of acknowledged writes between two kills, drawn from this range.
const WRITES_BETWEEN_KILLS: std::ops::Range<u64> = 100..400;

/// The number of writes while a node is away, in the second test.
const MISSED_WRITES: usize = 2_000;

/// The results of one client.
#[derive(Debug, Default)]
struct Tally {
    keys: BTreeSet<String>,
    contacts: BTreeSet<String>,
    increments: i64,
    doubtful_increments: i64,
    failures: Vec<RequestError>,
}

/// State that all clients share.
struct Load {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    /// The node that is killed, at its current address; `None` while it is dead.
    victim: Mutex<Option<NodeClient>>,
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_nine_during_writes_loses_no_acknowledged_write_and_affects_no_other_node() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["one", "two", "three"]).await;
    let load = Arc::new(Load {
        stop: AtomicBool::new(false),
        acknowledged: AtomicU64::new(0),
        victim: Mutex::new(Some(NodeClient::new(nodes[2].url()))),
    });
    let mut steady = JoinSet::new();
    let mut shaky = JoinSet::new();
    for writer in 0..WRITERS_PER_NODE {
        for (index, client) in clients(&nodes[..2]).into_iter().enumerate() {
            let name = format!("steady-{index}-{writer}");
            steady.spawn(write_to(Target::Steady(client), name, load.clone()));
        }
        shaky.spawn(write_to(
            Target::Victim,
            format!("shaky-{writer}"),
            load.clone(),
        ));
    }
    let kills = std::env::var("KILLS").map_or(2, |text| text.parse().expect("a number"));
    let mut rng = StdRng::seed_from_u64(1);
    for _ in 0..kills {
        let until_kill = rng.random_range(WRITES_BETWEEN_KILLS);
        eprintln!("kill after {until_kill} more writes");
        writes_go_on(&load, until_kill).await;
        let victim = nodes.pop().expect("the third node runs");
        let again = victim.kill_nine();
        *load.victim.lock().expect("no holder of the lock panics") = None;
        writes_go_on(&load, until_kill / 2).await;
        nodes.push(start_while_writing(again).await);
        let client = NodeClient::new(nodes[2].url());
        *load.victim.lock().expect("no holder of the lock panics") = Some(client);
    }
    load.stop.store(true, Ordering::Relaxed);
    let steady = sum(steady.join_all().await);
    let shaky = sum(shaky.join_all().await);
    assert!(
        steady.failures.is_empty(),
        "writes on the other nodes failed: {:?}",
        steady.failures
    );
    assert!(shaky.increments > 0, "the third node counted nothing");

    let clients = clients(&nodes);
    all_agree(&clients).await;
    for node in &clients {
        let stored = keys(node, "/v1/kv?limit=1000", "key").await;
        let lost: Vec<_> = steady.keys.union(&shaky.keys).collect();
        let lost: Vec<_> = lost
            .into_iter()
            .filter(|key| !stored.contains(*key))
            .collect();
        assert!(lost.is_empty(), "acknowledged keys are lost: {lost:?}");
        let stored = keys(node, "/v1/contacts?limit=1000", "id").await;
        for id in steady.contacts.union(&shaky.contacts) {
            assert!(stored.contains(id), "the acknowledged contact {id} is lost");
        }
        let counted = node.counter("steady").await.expect("the node answers");
        assert_eq!(counted, steady.increments);
        let counted = node.counter("shaky").await.expect("the node answers");
        let max = shaky.increments + shaky.doubtful_increments;
        assert!(
            (shaky.increments..=max).contains(&counted),
            "counted {counted}, acknowledged {}, at most {max}",
            shaky.increments
        );
    }
    for key in steady.keys.iter().chain(&shaky.keys).step_by(97) {
        let value = same_bytes(&clients, &format!("/v1/kv/{key}")).await;
        assert_eq!(value, format!("value of {key}").as_bytes());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_that_was_away_catches_up_with_every_write_it_missed() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["one", "two", "three"]).await;
    let away = nodes.pop().expect("the third node runs").kill_nine();
    let others = clients(&nodes);
    let mut writers = JoinSet::new();
    for writer in 0..16 {
        let node = others[writer % 2].clone();
        writers.spawn(async move {
            for index in (writer..MISSED_WRITES).step_by(16) {
                let key = format!("missed-{index:05}");
                node.put_kv(&key, &key)
                    .await
                    .expect("the write is acknowledged");
            }
        });
    }
    writers.join_all().await;
    others[0]
        .increment("missed", 5)
        .await
        .expect("the write is acknowledged");

    let began = Instant::now();
    nodes.push(NodeProcess::start(away));
    let back = NodeClient::new(nodes[2].url());
    until("every missed write", async || {
        let stored = keys(&back, "/v1/kv?limit=1000", "key").await;
        if stored.len() == MISSED_WRITES && back.counter("missed").await? == 5 {
            return Ok(());
        }
        Err(RequestError(format!("{} keys", stored.len())))
    })
    .await;
    eprintln!(
        "caught up with {MISSED_WRITES} writes {:?} after its start",
        began.elapsed()
    );
    all_agree(&clients(&nodes)).await;
}

/// The node to which a client writes.
enum Target {
    Steady(NodeClient),
    Victim,
}

/// Writes until the load stops. If the killed node does not answer a request, the request is in
/// doubt: it may have taken effect or not.
async fn write_to(target: Target, name: String, load: Arc<Load>) -> Tally {
    let mut tally = Tally::default();
    let counter = if matches!(target, Target::Steady(_)) {
        "steady"
    } else {
        "shaky"
    };
    let mut index = 0_u64;
    while !load.stop.load(Ordering::Relaxed) {
        let node = match &target {
            Target::Steady(node) => Some(node.clone()),
            Target::Victim => load
                .victim
                .lock()
                .expect("no holder of the lock panics")
                .clone(),
        };
        let Some(node) = node else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        index += 1;
        let outcome = match index % 3 {
            0 => {
                let key = format!("{name}-{index}");
                let put = node.put_kv(&key, &format!("value of {key}")).await;
                put.map(|()| tally.keys.extend([key]))
            }
            1 => match node.increment(counter, 1).await {
                Ok(()) => {
                    tally.increments += 1;
                    Ok(())
                }
                Err(refused) => {
                    tally.doubtful_increments += 1;
                    Err(refused)
                }
            },
            _ => {
                let contact = json!({ "name": format!("{name} {index}") });
                let created = node.create_contact(contact).await;
                created.map(|id| tally.contacts.extend([id]))
            }
        };
        match outcome {
            Ok(()) => {
                load.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err(refused) => tally.failures.push(refused),
        }
    }
    tally
}

/// Waits until `more` further writes are acknowledged.
async fn writes_go_on(load: &Load, more: u64) {
    let target = load.acknowledged.load(Ordering::Relaxed) + more;
    until("acknowledged writes", async || {
        let now = load.acknowledged.load(Ordering::Relaxed);
        (now >= target).then_some(()).ok_or((now, target))
    })
    .await;
}

/// Starts a node on another thread, because the clients must go on in the meantime.
async fn start_while_writing(start: Start) -> NodeProcess {
    tokio::task::spawn_blocking(|| NodeProcess::start(start))
        .await
        .expect("the node starts")
}

fn sum(tallies: Vec<Tally>) -> Tally {
    tallies
        .into_iter()
        .fold(Tally::default(), |mut sum, tally| {
            sum.keys.extend(tally.keys);
            sum.contacts.extend(tally.contacts);
            sum.increments += tally.increments;
            sum.doubtful_increments += tally.doubtful_increments;
            sum.failures.extend(tally.failures);
            sum
        })
}

/// Returns one field of every item of a list.
async fn keys(node: &NodeClient, path: &str, field: &str) -> BTreeSet<String> {
    let items = node.whole_list(path).await.expect("the list is served");
    items
        .iter()
        .filter_map(|item| item[field].as_str().map(str::to_owned))
        .collect()
}
