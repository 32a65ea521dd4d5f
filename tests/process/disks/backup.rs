//! A node that is restored from a backup after its cluster has moved on: no write is lost, no
//! increment counts twice, and no deleted data comes back.

use std::{fs, path::Path, process::Output, time::Instant};

use reqwest::Method;
use serde_json::{Value, json};

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, clients, joined, same_bytes},
    process::{NodeProcess, Start},
    program::{error_message, grapevine, report, run, text},
    wait::until,
};

fn backup(node: &NodeProcess, file: &Path) -> Value {
    let url = node.url();
    report(&run(grapevine().args([
        "backup",
        "--node",
        &url,
        "-o",
        text(file),
        "--json",
    ])))
}

fn restore(file: &Path, data: &Path) -> Output {
    run(grapevine().args(["restore", text(file), "--data", text(data), "--json"]))
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn backups_and_dumps_are_readable_only_by_their_owner() {
    use std::os::unix::fs::PermissionsExt as _;
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut start = Start::new("one", directory.path(), &[]);
    start.prelude = Some("umask 000".to_owned());
    let node = NodeProcess::start(start);
    let out = directory.path().join("out");
    fs::create_dir(&out).expect("the directory can be made");
    backup(&node, &out.join("backup"));
    let url = node.url();
    let dump = out.join("dump");
    report(&run(grapevine().args([
        "dump",
        "--node",
        &url,
        "-o",
        text(&dump),
        "--json",
    ])));
    let mode = |path: &Path| {
        let of = fs::metadata(path).expect("the file exists");
        of.permissions().mode() & 0o777
    };
    assert_eq!(mode(node.data()), 0o700);
    for folder in [node.data(), &out] {
        let entries = fs::read_dir(folder).expect("it can be read");
        let files: Vec<_> = entries
            .map(|entry| entry.expect("an entry").path())
            .collect();
        assert!(files.len() >= 2, "{files:?}");
        for file in files {
            assert_eq!(mode(&file), 0o600, "{}", file.display());
        }
    }
    node.terminate();
}

/// Waits until the deleted data is garbage-collected on every node.
async fn all_is_collected(nodes: &[NodeClient]) {
    for node in nodes {
        until("garbage collection of the deleted data", async || {
            let cluster = node.get("/v1/cluster").await?;
            let garbage = cluster["collection"]["garbage"].as_u64();
            if garbage == Some(0) {
                Ok(())
            } else {
                Err(RequestError(cluster.to_string()))
            }
        })
        .await;
    }
}

const PATHS: [&str; 3] = [
    "/v1/contacts?limit=1000",
    "/v1/kv?limit=1000",
    "/v1/counters?limit=1000",
];

/// Checks what a node shows in the end of the next test.
async fn shows_the_result(node: &NodeClient, ids: &[String]) {
    let cargo = node.counter("cargo").await.expect("the node answers");
    assert_eq!(cargo, 60 * 10 + 20 - 60 + 100 + 1_000);
    for id in &ids[..20] {
        node.contact(id).await.expect_err("the contact is deleted");
    }
    for id in &ids[20..40] {
        assert_eq!(
            node.contact(id).await.expect("the contact exists")["note"],
            "after"
        );
    }
    for (key, value) in [
        ("key-0", Some("new")),
        ("key-40", None),
        ("key-59", Some("restored")),
    ] {
        let stored = node.get_kv(key).await.expect("the node answers");
        assert_eq!(stored.as_deref(), value, "{key}");
    }
    let news = node
        .get("/v1/topics/news/messages")
        .await
        .expect("the node answers");
    assert_eq!(news["items"].as_array().map(Vec::len), Some(1), "{news}");
    let cluster = node.get("/v1/cluster").await.expect("the node answers");
    assert_eq!(cluster["alarms"]["clashes"], 0, "{cluster}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_restored_node_catches_up_without_lost_repeated_or_revived_data() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["ann", "bob", "cyd"]).await;
    let mut of_nodes = clients(&nodes);
    let ann = of_nodes[0].clone();
    let cyd = of_nodes[2].clone();
    let mut ids = Vec::new();
    for number in 0..60 {
        let contact = json!({ "name": format!("Contact {number}") });
        ids.push(
            ann.create_contact(contact)
                .await
                .expect("the write is acknowledged"),
        );
        cyd.increment("cargo", 10)
            .await
            .expect("the write is acknowledged");
        cyd.put_kv(&format!("key-{number}"), "old")
            .await
            .expect("the write is acknowledged");
    }
    let body = Some(json!({ "author": "ann", "body": "before" }));
    ann.json(Method::POST, "/v1/topics/news/messages", body)
        .await
        .expect("the write is acknowledged");
    all_agree(&of_nodes).await;
    let file = directory.path().join("cyd.backup");
    let summary = backup(&nodes[2], &file);
    assert!(
        summary["entities"].as_u64().expect("a count") > 120,
        "{summary}"
    );
    // The cluster makes progress: first with the node, and then without it.
    for number in 0..20 {
        ann.delete_contact(&ids[number])
            .await
            .expect("the write is acknowledged");
        let patch = json!({ "note": "after" });
        cyd.patch_contact(&ids[20 + number], patch)
            .await
            .expect("the write is acknowledged");
        cyd.increment("cargo", 1)
            .await
            .expect("the write is acknowledged");
        cyd.decrement("cargo", 3)
            .await
            .expect("the write is acknowledged");
        ann.put_kv(&format!("key-{number}"), "new")
            .await
            .expect("the write is acknowledged");
        let gone = format!("/v1/kv/key-{}", 30 + number);
        ann.bytes(Method::DELETE, &gone, None)
            .await
            .expect("the write is acknowledged");
    }
    all_agree(&of_nodes).await;
    all_is_collected(&of_nodes).await;
    let lost = nodes.pop().expect("there are three").kill_nine();
    of_nodes.pop();
    fs::remove_dir_all(&lost.data).expect("the directory can be removed");
    ann.increment("cargo", 100)
        .await
        .expect("the write is acknowledged");
    let summary = report(&restore(&file, &lost.data));
    assert_eq!(summary["node"], "cyd");
    let cyd = NodeProcess::start(lost);
    let client = NodeClient::new(cyd.url());
    // The restored node accepts writes at once, to old and to new entities.
    client
        .increment("cargo", 1_000)
        .await
        .expect("the write is acknowledged");
    client
        .put_kv("key-59", "restored")
        .await
        .expect("the write is acknowledged");
    nodes.push(cyd);
    of_nodes.push(client);
    all_agree(&of_nodes).await;
    for path in PATHS {
        same_bytes(&of_nodes, path).await;
    }
    for node in &of_nodes {
        shows_the_result(node, &ids).await;
    }
    // A backup of the result works too.
    let again = directory.path().join("again.backup");
    backup(&nodes[2], &again);
    report(&restore(&again, &directory.path().join("alone")));
    let alone = NodeProcess::start(Start::new("alone", directory.path(), &[]));
    let alone = NodeClient::new(alone.url());
    assert_eq!(
        alone.counter("cargo").await.expect("the node answers"),
        1_660
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_backup_is_refused_and_a_directory_in_use_is_kept() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let client = NodeClient::new(node.url());
    client
        .put_kv("a", "1")
        .await
        .expect("the write is acknowledged");
    let file = directory.path().join("backup");
    backup(&node, &file);
    let mut bytes = fs::read(&file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    let wrong = directory.path().join("wrong");
    let data = directory.path().join("data");
    fs::write(&wrong, bytes).expect("the file can be written");
    let refused = restore(&wrong, &data);
    assert_eq!(refused.status.code(), Some(1));
    assert!(!data.exists());
    let refused = restore(&file, node.data());
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        error_message(&refused).contains("not empty"),
        "{}",
        error_message(&refused)
    );
    assert_eq!(
        client
            .get_kv("a")
            .await
            .expect("the node answers")
            .as_deref(),
        Some("1")
    );
}

/// Measures the speed of a backup and its effect on writers:
/// `cargo test --release --test process backup:: -- --ignored --nocapture`. `BACKUP_CONTACTS` sets
/// the number of contacts (1,000,000).
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it measures, for a minute or more"]
async fn the_speed_of_a_backup_under_load_is_measured() {
    let contacts = std::env::var("BACKUP_CONTACTS").ok();
    let contacts = contacts
        .and_then(|number| number.parse().ok())
        .unwrap_or(1_000_000_usize);
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let client = NodeClient::new(node.url());
    let began = Instant::now();
    for first in (0..contacts).step_by(1_000) {
        let one = |number| {
            let draft = json!({
                "name": format!("Contact {number}"), "organization": "Analytical Engines",
                "phones": [{"label": "work", "number": format!("+44 20 {number:08}")}],
            });
            json!({ "collection": "contacts", "op": "create", "contact": draft })
        };
        let writes: Vec<Value> = (first..contacts.min(first + 1_000)).map(one).collect();
        let body = Some(json!({ "writes": writes }));
        let response = client
            .json(Method::POST, "/v1/batch", body)
            .await
            .expect("the write is acknowledged");
        assert_eq!(response["results"][0]["status"], 201, "{response}");
    }
    println!("{contacts} contacts were written in {:?}", began.elapsed());
    let rate =
        |writes: u64, seconds: f64| u32::try_from(writes).map(f64::from).expect("few") / seconds;
    let alone = written_for(&client, std::time::Duration::from_secs(10)).await;
    println!("without a backup: {:.0} writes/s", rate(alone, 10.0));
    let file = directory.path().join("backup");
    let url = node.url();
    let output = file.clone();
    let began = Instant::now();
    let backing_up = tokio::task::spawn_blocking(move || {
        run(grapevine().args(["backup", "--node", &url, "-o", text(&output), "--json"]))
    });
    let mut beside = 0;
    while !backing_up.is_finished() {
        beside += written_for(&client, std::time::Duration::from_millis(100)).await;
    }
    let took = began.elapsed().as_secs_f64();
    let summary = report(&backing_up.await.expect("the task does not panic"));
    let bytes = fs::metadata(&file).expect("a file").len();
    println!(
        "backup of {summary}: {took:.1} s, {bytes} bytes, {:.0} contacts/s; {:.0} writes/s in the meantime",
        rate(contacts as u64, took),
        rate(beside, took)
    );
    let began = Instant::now();
    report(&restore(&file, &directory.path().join("restored")));
    println!("restored in {:?}", began.elapsed());
}

/// Returns how many writes over 16 connections were acknowledged within `time`.
async fn written_for(client: &NodeClient, time: std::time::Duration) -> u64 {
    let until = Instant::now() + time;
    let writers: Vec<_> = (0..16)
        .map(|writer| {
            let client = client.clone();
            tokio::spawn(async move {
                let mut written = 0;
                while Instant::now() < until {
                    let key = format!("beside-{writer}-{}", written % 100);
                    client
                        .put_kv(&key, "x")
                        .await
                        .expect("the write is acknowledged");
                    written += 1;
                }
                written
            })
        })
        .collect();
    let mut all = 0;
    for writer in writers {
        all += writer.await.expect("the task does not panic");
    }
    all
}
