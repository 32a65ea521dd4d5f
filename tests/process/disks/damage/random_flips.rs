//! Flips random bits in the files of one node of three, while the others write.
//!
//! `FLIPS` sets their number, and `SEED` their order. `--nocapture` shows the outcomes by kind.

use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::json;

use super::flip_bit;
use crate::support::{
    client::{NodeClient, http_client},
    cluster::{all_agree, clients, joined},
    process::{NodeProcess, Start, copy_directory},
    program::{run_with_input, stdout_of, text_of},
    wait::until,
};

/// Reads that show all data, through all indexes.
const READS: [&str; 10] = [
    "/v1/kv?values=true&limit=1000",
    "/v1/kv/key7",
    "/v1/counters?prefix=key&limit=1000",
    "/v1/maps?limit=1000",
    "/v1/sets",
    "/v1/sets/set/members?limit=1000",
    "/v1/topics/topic/messages?limit=1000",
    "/v1/contacts?limit=1000",
    "/v1/contacts?q=person&limit=1000",
    "/v1/contacts/key0",
];

/// The state of the node when its disk changes the bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    Stopped,
    Crashed,
    Running,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The node has not read the bit, for example because it is in a free page.
    NoEffect,
    /// The node has rebuilt its file, and needed no peer.
    Rebuilt,
    /// The node has fetched entities from a peer.
    Fetched,
    /// The node has refused to start, and has said why.
    Refused,
}

/// Writes values, deletions, long values and a lease.
async fn fill(url: &str) {
    let mut writes = Vec::new();
    for number in 0..60 {
        let key = format!("key{number}");
        let text = "text ".repeat(if number % 20 == 7 { 1_000 } else { 10 });
        writes.extend([
            json!({"collection": "kv", "op": "put", "key": key, "text": text}),
            json!({"collection": "counters", "op": "increment", "key": key, "by": 1_000_000}),
            json!({"collection": "maps", "op": "put", "key": key, "fields": {"a": number, "b": "c"}}),
            json!({"collection": "sets", "op": "patch", "key": "set", "patch": {"add": [key]}}),
            json!({"collection": "topics", "op": "post", "key": "topic", "message": {"author": "ann", "body": key}}),
            json!({"collection": "contacts", "op": "put", "key": key, "contact": {"name": format!("Person {number}")}}),
        ]);
        if number % 5 == 0 {
            let delete = |collection| json!({"collection": collection, "op": "delete", "key": key});
            writes.extend(["kv", "counters", "maps", "contacts"].map(delete));
        }
    }
    stdout_of(&run_with_input(
        url,
        &["batch", "-"],
        json!(writes).to_string().as_bytes(),
    ));
    text_of(url, &["cluster", "voters", "set", "ann", "bob", "cat"]);
    until("a lease", async || {
        let request = http_client().post(format!("{url}/v1/leases/lease/acquire"));
        request
            .json(&json!({"holder": "ann"}))
            .send()
            .await?
            .error_for_status()
    })
    .await;
}

/// Returns the responses to [`READS`]. It repeats those that the node refuses with 503.
async fn read_all(node: &NodeProcess) -> Vec<String> {
    let client = http_client();
    let mut responses = Vec::new();
    for path in READS {
        let read = async || {
            let response = client
                .get(node.url() + path)
                .send()
                .await
                .expect("the node responds");
            let status = response.status();
            let body = response.text().await.expect("the response is complete");
            match status.as_u16() {
                200 => Ok(body),
                503 => Err(body),
                _ => Ok(status.to_string()),
            }
        };
        responses.push(until(path, read).await);
    }
    responses
}

/// Flips a bit in the used part of a file: in a block of 16 bytes that are not all equal.
fn flip_random(data: &Path, rng: &mut StdRng) -> &'static str {
    const BLOCK_BYTES: usize = 16;
    // Windows lets nobody else read an open `lease.redb`.
    let lease_weight = i32::from(cfg!(unix));
    let files = [
        ("data.redb", 16),
        ("wal.log", 3),
        ("lease.redb", lease_weight),
    ];
    let (name, _) = *files
        .choose_weighted(rng, |file| file.1)
        .expect("there are files");
    let path = data.join(name);
    let bytes = fs::read(&path).expect("the file exists");
    loop {
        let offset = rng.random_range(0..bytes.len());
        let block = &bytes[offset - offset % BLOCK_BYTES..][..BLOCK_BYTES];
        if block.iter().any(|byte| *byte != block[0]) {
            flip_bit(&path, offset, rng.random_range(0..8));
            return name;
        }
    }
}

/// Starts a damaged node. If it refuses, an older copy of its directory takes its place.
fn start_or_replace(stopped: Start, older_copy: &Path) -> (NodeProcess, bool) {
    match NodeProcess::try_start(stopped.clone()) {
        Ok(node) => (node, false),
        Err(log) => {
            let reason = log.lines().rfind(|line| line.starts_with("grapevine:"));
            println!("{}", reason.unwrap_or_else(|| panic!("no reason in {log}")));
            fs::remove_dir_all(&stopped.data).expect("the directory exists");
            copy_directory(older_copy, &stopped.data);
            (NodeProcess::start(stopped), true)
        }
    }
}

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |text| text.parse().expect("it is a number"))
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn no_flipped_bit_is_served_or_reaches_a_healthy_node() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    let all: Vec<NodeClient> = clients(&nodes);
    fill(&nodes[0].url()).await;
    all_agree(&all).await;
    let expected = read_all(&nodes[0]).await;
    assert_eq!(
        expected
            .iter()
            .filter(|response| response.starts_with('4'))
            .count(),
        1,
        "{expected:?}"
    );
    let stopped = nodes.remove(2).terminate();
    let data = stopped.data.clone();
    let older_copy: PathBuf = directory.path().join("copy");
    copy_directory(&data, &older_copy);
    let mut victim = NodeProcess::start(stopped);

    let mut rng = StdRng::seed_from_u64(setting("SEED", 1));
    let mut outcomes = BTreeMap::<_, u32>::new();
    let moments = [Moment::Stopped, Moment::Crashed, Moment::Running]
        .into_iter()
        .cycle();
    for (flips, moment) in (1..=setting("FLIPS", 3)).zip(moments) {
        fs::write(data.with_extension("log"), "").expect("the log can be emptied");
        let (stopped, file) = match moment {
            Moment::Stopped => (victim.terminate(), flip_random(&data, &mut rng)),
            Moment::Crashed => (victim.kill_nine(), flip_random(&data, &mut rng)),
            Moment::Running => {
                let file = flip_random(&data, &mut rng);
                assert_eq!(read_all(&victim).await, expected);
                (victim.terminate(), file)
            }
        };
        let has_refused;
        (victim, has_refused) = start_or_replace(stopped, &older_copy);
        all[0].increment("flips", 1).await.expect("it is written");
        // Before the next flip in a running node, its cache must stay empty.
        if moment != Moment::Crashed {
            assert_eq!(read_all(&victim).await, expected);
        }
        all_agree(&all).await;
        assert_eq!(
            all[2].counter("flips").await.ok(),
            i64::try_from(flips).ok()
        );
        let outcome = match victim.logged() {
            _ if has_refused => Outcome::Refused,
            log if log.contains("fetches it from a peer") => Outcome::Fetched,
            log if log.contains("rebuilding data.redb") => Outcome::Rebuilt,
            _ => Outcome::NoEffect,
        };
        *outcomes.entry((file, moment, outcome)).or_default() += 1;
    }
    for (kind, count) in outcomes {
        println!("{kind:?}: {count}");
    }
    for (node, client) in nodes.iter().zip(&all) {
        assert_eq!(read_all(node).await, expected);
        let status = client.get("/v1/cluster").await.expect("the node responds");
        assert_eq!(
            status["alarms"],
            json!({"damaged": 0, "divergences": 0, "clashes": 0})
        );
    }
}
