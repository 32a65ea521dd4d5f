//! An impatient operator: it names random voters through random nodes, often with `--anew`, and
//! repeats what is refused. No worker may notice more than a pause.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::network::NODES;
use crate::support::client::NodeClient;

const VOTERS: &str = "/v1/cluster/voters";
const ATTEMPTS: usize = 3;

/// Works until `stop` is set. Returns how many commands had which result.
pub(crate) async fn run(
    seed: u64,
    nodes: Vec<NodeClient>,
    stop: Arc<AtomicBool>,
) -> BTreeMap<String, usize> {
    let mut rng = StdRng::seed_from_u64(!seed);
    let mut results = BTreeMap::new();
    while !stop.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(rng.random_range(1_000..6_000))).await;
        let mut names: Vec<String> = (0..NODES).map(|node| format!("node{node}")).collect();
        names.shuffle(&mut rng);
        names.truncate([1, 3, 3, 3, 5][rng.random_range(0..5)]);
        let anew = rng.random_bool(0.5);
        let node = &nodes[rng.random_range(0..NODES)];
        let body = json!({"voters": names, "anew": anew});
        for _ in 0..ATTEMPTS {
            let set = node.json(Method::PUT, VOTERS, Some(body.clone())).await;
            let result = match &set {
                Ok(_) => "done",
                Err(error) if error.0.contains("Nothing was changed") => "refused",
                Err(error) if error.0.contains("interrupted") => "interrupted",
                Err(_) => "failed",
            };
            let flag = if anew { " with --anew" } else { "" };
            *results.entry(format!("{result}{flag}")).or_default() += 1;
            if set.is_ok() || stop.load(Ordering::Relaxed) {
                break;
            }
        }
    }
    results
}

/// Names voters as the guide says, after the last fault. Returns a mistake unless all nodes then
/// follow one ensemble that works.
pub(crate) async fn recover(nodes: &[NodeClient]) -> Option<String> {
    let mut errors = Vec::new();
    for anew in [false, true] {
        let body = json!({"voters": super::VOTERS, "anew": anew});
        match nodes[0].json(Method::PUT, VOTERS, Some(body)).await {
            Ok(set) => return other_ensembles(nodes, &set).await,
            Err(error) => errors.push(error),
        }
    }
    Some(format!("the voters cannot be set in the end: {errors:?}"))
}

async fn other_ensembles(nodes: &[NodeClient], set: &Value) -> Option<String> {
    for node in nodes {
        let voters = node.get(VOTERS).await.expect("a healthy cluster responds");
        if voters["group"] != set["group"] || voters["working"] != true {
            return Some(format!("a node shows {voters} after {set}"));
        }
    }
    None
}
