//! Five real nodes on a network that is cut, delayed and lossy, killed and paused under load. No
//! acknowledged write is lost, no increment counts twice, no session reads older data than it
//! wrote, and all nodes agree in the end.
//!
//! This test needs network namespaces and takes minutes: `.ci/nightly nemesis` runs it. It checks
//! the histories of the clients, and the data on every node after the last fault. The tests of the
//! checker run with the others.

mod checker;
mod checker_tests;
mod client;
mod history;
mod network;
mod operator;
mod port;
mod schedule;
mod sharding;
mod site;
mod workers;

use std::{
    collections::BTreeMap,
    env,
    fmt::Write as _,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use checker::{Expectations, FinalState, expect};
use client::{Client, parse_read};
use history::{Call, Entry, Outcome};
use reqwest::Method;
use schedule::{Fault, ScheduledFault, may_be_unreachable, schedule};
use site::{Isolation, Site};
use tokio::task::JoinSet;
use workers::{LED, LeaseTenure, LockMethod, Worker, judge, judge_data, judge_updates};

use crate::support::{client::NodeClient, cluster::all_see_all};

/// The longest time until all nodes agree after the last fault. Gossip takes some seconds to see
/// that a node is back.
const CONVERGES_WITHIN: Duration = Duration::from_secs(30);

/// How long after a fault two nodes may still be without a connection.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(6);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes that keep the leases.
const VOTERS: [&str; 3] = ["node0", "node1", "node2"];

/// The number of workers that compete for a lease.
const WORKERS: usize = 3;

/// Only the next test runs this, as a child process.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "no test: the network of one node, in its namespace"]
async fn the_port_of_a_node() {
    port::run().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes and network namespaces: see .ci/nightly nemesis"]
async fn a_bad_network_loses_no_acknowledged_write_and_the_nodes_agree_in_the_end() {
    let isolation = Isolation::find();
    let seed = setting("NEMESIS_SEED").unwrap_or_else(rand::random);
    let length = Duration::from_secs(setting("NEMESIS_SECONDS").unwrap_or(60));
    let clients: usize = setting("NEMESIS_CLIENTS").unwrap_or(8);
    let forgetful = env::var_os("NEMESIS_FORGETFUL").is_some();
    println!(
        "NEMESIS_SEED={seed} NEMESIS_SECONDS={} NEMESIS_CLIENTS={clients}",
        length.as_secs()
    );

    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut site = Site::start(isolation, directory.path()).await;
    let nodes: Vec<_> = site.http().iter().map(NodeClient::new).collect();
    all_see_all(&nodes).await;
    let voters = serde_json::json!({ "voters": VOTERS });
    let voters = nodes[0].json(Method::PUT, "/v1/cluster/voters", Some(voters));
    voters.await.expect("all voters agree");

    let began = Instant::now();
    let stop = Arc::new(AtomicBool::new(false));
    let workers = start_workers(&site, &stop);
    let operator = tokio::spawn(operator::run(seed, nodes.clone(), stop.clone()));
    let mut working = JoinSet::new();
    for number in 0..clients {
        let client = Client::new(number, seed, site.http(), began, forgetful);
        working.spawn(client.run(stop.clone()));
    }
    let planned = schedule(seed, length);
    site.run_faults(&planned, began, length).await;
    site.heal().await;
    let healed = Instant::now();
    stop.store(true, Ordering::Relaxed);
    let histories = working.join_all().await;
    let mut leases = workers.join_all().await.concat();
    let idle = healed.elapsed();
    let disagreement = converge(&nodes, healed).await;
    let converged = healed.elapsed();

    let expected = expect(&histories);
    let mut wrong = expected.violations.clone();
    let commands = operator.await.expect("the operator does not panic");
    println!("commands of the operator: {commands:?}");
    wrong.extend(operator::recover(&nodes).await);
    leases.extend(work_without_faults(&mut site).await);
    wrong.extend(converge(&nodes, Instant::now()).await);
    wrong.extend(judge_leases(&nodes, leases, &planned, began).await);
    wrong.extend(disagreement);
    let mut finals = Vec::new();
    for node in &nodes {
        finals.push(everything(node, &expected).await);
    }
    wrong.extend(expected.judge(&finals));
    wrong.extend(site.close());

    println!("faults: {}", planned.len());
    for (what, how_many) in &expected.figures {
        println!("{what}: {how_many}");
    }
    println!(
        "entities: {}, counters: {}",
        expected.entities.len(),
        expected.counters.len()
    );
    for (counter, tally) in &expected.counters {
        println!("{counter}: {:?}, {tally:?}", finals[0].counters[counter]);
    }
    println!(
        "converged after healing: {converged:?}, after the last client: {:?}",
        converged.saturating_sub(idle)
    );
    if !wrong.is_empty() {
        write_histories(&histories);
    }
    assert!(
        wrong.is_empty(),
        "seed {seed}: {} mistakes:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
    let acknowledged = expected.figures.get("writes acknowledged");
    assert!(
        acknowledged.is_some_and(|writes| *writes > clients * 10),
        "too few writes were acknowledged to test anything"
    );
}

fn start_workers(site: &Site, stop: &Arc<AtomicBool>) -> JoinSet<Vec<LeaseTenure>> {
    let worker = |number| Worker::new(number, LockMethod::Lease, site.http()).run(stop.clone());
    (0..WORKERS).map(worker).collect()
}

/// Lets the workers go on with a round trip of 20 ms. No fault excuses a lost update here.
async fn work_without_faults(site: &mut Site) -> Vec<LeaseTenure> {
    let stop = Arc::new(AtomicBool::new(false));
    let workers = start_workers(site, &stop);
    let delay = ScheduledFault {
        begins: Duration::ZERO,
        ends: Duration::from_secs(20),
        fault: Fault::Cities { delay_ms: 10 },
    };
    site.run_faults(&[delay], Instant::now(), delay.ends).await;
    stop.store(true, Ordering::Relaxed);
    workers.join_all().await.concat()
}

/// Returns what went wrong with the lease of the workers.
async fn judge_leases(
    nodes: &[NodeClient],
    leases: Vec<LeaseTenure>,
    planned: &[ScheduledFault],
    began: Instant,
) -> Vec<String> {
    let (compared, mut wrong) = judge_updates(&leases, |during, nodes| {
        let start = (during.start - began).saturating_sub(RECONNECTS_WITHIN);
        may_be_unreachable(planned, &(start..during.end - began), nodes)
    });
    for node in nodes {
        wrong.extend(later_holders(node, &leases).await);
    }
    let holders = leases.len();
    println!("holders of the lease, one after another: {holders}");
    println!("updates of the ledger that were compared with the one before: {compared}");
    if holders <= WORKERS || compared == 0 {
        wrong.push("too few workers got the lease to test anything".to_owned());
    }
    wrong.extend(judge(leases));
    wrong
}

fn setting<T: FromStr>(name: &str) -> Option<T> {
    let value = env::var(name).ok()?;
    let Ok(value) = value.parse() else {
        panic!("{name} is {value:?}, which is not a valid number");
    };
    Some(value)
}

/// Waits until every node sees all others and reports that all agree. Otherwise returns the state
/// of the nodes.
async fn converge(nodes: &[NodeClient], healed: Instant) -> Option<String> {
    loop {
        let mut seen = Vec::new();
        for node in nodes {
            let converged = node.get("/v1/cluster/convergence?wait=1s&live=true").await;
            let cluster = node.get("/v1/cluster").await;
            let members = cluster.as_ref().map(|cluster| {
                let members = cluster["members"].as_array().into_iter().flatten();
                let agreeing = |member: &&serde_json::Value| {
                    member["alive"] == true && member["agrees"] == true
                };
                members.filter(agreeing).count()
            });
            if converged.is_err() || !matches!(members, Ok(agreeing) if agreeing == nodes.len()) {
                seen.push(format!("{converged:?} {cluster:?}"));
            }
        }
        if seen.is_empty() {
            return None;
        }
        if healed.elapsed() > CONVERGES_WITHIN {
            return Some(format!(
                "no agreement within {CONVERGES_WITHIN:?}: {seen:#?}"
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns where a node shows data of an earlier holder of the lease than the last one that wrote.
async fn later_holders(node: &NodeClient, leases: &[LeaseTenure]) -> Vec<String> {
    let mut wrong = Vec::new();
    for path in LED {
        let response = node.send(Method::GET, path, None).await;
        let response = response.expect("a healthy cluster answers");
        let holder: Option<serde_json::Value> = response.json().await.ok();
        let holder = holder.and_then(|holder| holder.as_u64().or(holder["by"].as_u64()));
        wrong.extend(judge_data(leases, path, holder));
    }
    wrong
}

/// Reads everything that the clients ever wrote from a node.
async fn everything(node: &NodeClient, expected: &Expectations) -> FinalState {
    let mut shows = FinalState::default();
    for path in expected.entities.keys() {
        let response = node.send(Method::GET, path, None).await;
        let response = response.expect("a healthy cluster answers");
        let state = if response.status() == reqwest::StatusCode::NOT_FOUND {
            None
        } else {
            assert!(response.status().is_success(), "{path}: {response:?}");
            let bytes = response.bytes().await.expect("a healthy cluster answers");
            match parse_read(&Call::Read(path.clone()), &bytes) {
                Outcome::Read(state) => state,
                other => panic!("{other:?} is not a state"),
            }
        };
        shows.entities.insert(path.clone(), state);
    }
    for counter in expected.counters.keys() {
        let value = node.counter(counter).await;
        let value = value.expect("a healthy cluster answers");
        shows.counters.insert(counter.clone(), value);
    }
    shows
}

/// Writes the histories to a file, to help find the cause of a failure.
fn write_histories(histories: &[Vec<Entry>]) {
    let path = env::temp_dir().join(format!("nemesis-histories-{}.txt", std::process::id()));
    let mut text = String::new();
    let mut by_time: BTreeMap<(u128, usize, usize), &Entry> = BTreeMap::new();
    for (client, history) in histories.iter().enumerate() {
        for (number, entry) in history.iter().enumerate() {
            by_time.insert((entry.at_ms, client, number), entry);
        }
    }
    for ((_, client, _), entry) in by_time {
        writeln!(text, "client {client}: {entry}").expect("a string takes all text");
    }
    std::fs::write(&path, text).expect("the temporary directory can be written to");
    println!("histories: {}", path.display());
}
