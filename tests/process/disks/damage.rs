//! A disk changes bytes (invariant 35). The node never uses them, and gets its data back from a
//! peer.

mod random_flips;

use std::{fs, path::Path};

use grapevine_platform::FileExt as _;
use serde_json::json;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients, joined, three},
    process::{NodeProcess, Start},
    program::{command_for, error_message, grapevine, run, run_on, stdout_of, text, text_of},
    wait::until,
};

const NOTE: &str = "the only copy of this note";

/// Flips one bit in place, so that a running node reads it too.
fn flip_bit(path: &Path, offset: usize, bit: u8) {
    let file = fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .expect("the file exists");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset as u64)
        .expect("the offset is in the file");
    file.write_all_at(&[byte[0] ^ (1 << bit)], offset as u64)
        .expect("the file can be written");
}

/// Flips a bit in each occurrence of `pattern` in the `data.redb` of a stopped node.
fn damage(node: &Start, pattern: &[u8]) {
    let path = node.data.join("data.redb");
    let bytes = fs::read(&path).expect("the file exists");
    let offsets: Vec<usize> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(pattern))
        .collect();
    assert!(!offsets.is_empty(), "the file lacks the pattern");
    for offset in offsets {
        flip_bit(&path, offset + pattern.len() - 1, 3);
    }
}

/// Creates two contacts. Returns the id of the one with [`NOTE`].
async fn create_contacts(node: &NodeClient) -> String {
    node.create_contact(json!({"name": "Intact"}))
        .await
        .expect("it is written");
    node.create_contact(json!({"name": "Ann", "note": NOTE}))
        .await
        .expect("it is written")
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_values_are_fetched_again_while_other_nodes_change_them() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    let [ann, _, cat] = three(&nodes);
    ann.increment("stock", 1_000_000)
        .await
        .expect("it is written");
    let id = create_contacts(&ann).await;
    all_agree(&clients(&nodes)).await;
    let stopped = nodes.pop().expect("there are three").terminate();
    // The encoding doubles a positive number.
    damage(&stopped, &2_000_000_u32.to_le_bytes());
    damage(&stopped, NOTE.as_bytes());
    damage(&stopped, nodes[0].http.to_string().as_bytes());
    let verified = run(grapevine().args(["verify", "--data", text(&stopped.data)]));
    assert_eq!(verified.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&verified.stdout).contains("counters/stock is damaged"));

    nodes.push(NodeProcess::start(stopped));
    ann.increment("stock", 1).await.expect("it is written");
    ann.patch_contact(&id, json!({"title": "Captain"}))
        .await
        .expect("it is written");
    all_agree(&clients(&nodes)).await;
    for node in clients(&nodes) {
        assert_eq!(node.counter("stock").await.ok(), Some(1_000_001));
        let contact = node.contact(&id).await.expect("it is intact");
        assert_eq!([&contact["note"], &contact["title"]], [NOTE, "Captain"]);
    }
    for (node, damaged) in [(ann, 0), (cat, 1)] {
        let status = node.get("/v1/cluster").await.expect("the node responds");
        assert_eq!(
            status["alarms"],
            json!({"damaged": damaged, "divergences": 0, "clashes": 0})
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn an_older_copy_on_a_peer_does_not_pass_for_the_damaged_value() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    let [ann, bob, cat] = three(&nodes);
    ann.put_kv("key", "older").await.expect("it is written");
    all_agree(&clients(&nodes)).await;
    let outdated = nodes.remove(2).terminate();
    ann.put_kv("key", NOTE).await.expect("it is written");
    ann.put_kv("other", "intact").await.expect("it is written");
    let arrives = async |node: &NodeClient, key, expected: &str| {
        until("the value", async || {
            let value = node.get_kv(key).await;
            matches!(&value, Ok(Some(value)) if value == expected)
                .then_some(())
                .ok_or(value)
        })
        .await;
    };
    arrives(&bob, "key", NOTE).await;
    let healthy = nodes.remove(1).terminate();
    let damaged = nodes.remove(0).terminate();
    damage(&damaged, NOTE.as_bytes());

    let running = [damaged, outdated].map(NodeProcess::start);
    arrives(&cat, "other", "intact").await;
    // The client tries for some seconds, in which the two nodes compare their data.
    let refused = run_on(&running[0].url(), &["kv", "get", "key"]);
    assert!(
        error_message(&refused).contains("damaged kv/key"),
        "{refused:?}"
    );
    let urls = running.each_ref().map(NodeProcess::url);
    let failed_over = run(&mut command_for(
        &[&urls[0], &urls[1]],
        &["kv", "get", "key"],
    ));
    assert_eq!(stdout_of(&failed_over).trim(), "older");

    let _healthy = NodeProcess::start(healthy);
    arrives(&ann, "key", NOTE).await;
    arrives(&cat, "key", NOTE).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn without_a_copy_exports_name_the_damage_and_the_operator_can_go_on() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| text(&directory.path().join(name)).to_owned();
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let url = node.url();
    let client = NodeClient::new(&url);
    let id = create_contacts(&client).await;
    text_of(&url, &["backup", "-o", &path("good")]);
    let stopped = node.terminate();
    damage(&stopped, NOTE.as_bytes());
    let node = NodeProcess::start(stopped);
    assert!(text_of(&url, &["cluster", "status"]).contains(&id));
    assert!(client.get("/v1/contacts?q=ann").await.is_err());

    for export in [
        &["backup", "-o"][..],
        &["bundle", "export", "-o"],
        &["dump", "-o"],
        &["contacts", "export"],
    ] {
        let file = path(export[0]);
        for flags in [&[][..], &["--skip-damaged"]] {
            let output = run_on(&url, &[export, &[&file], flags].concat());
            assert!(error_message(&output).contains(&id), "{output:?}");
            assert_eq!(output.status.success(), !flags.is_empty(), "{output:?}");
            assert_eq!(Path::new(&file).exists(), !flags.is_empty());
        }
        let bytes = fs::read(file).expect("the file exists");
        assert!(String::from_utf8_lossy(&bytes).contains("Intact"));
    }
    for flags in [&["--confirm"][..], &["--dir", &path("nightly")]] {
        let output = run_on(&url, &[&["backup"], flags].concat());
        assert!(error_message(&output).contains(&id), "{output:?}");
        assert!(!output.status.success(), "{output:?}");
    }
    let restored = run(grapevine().args(["restore", &path("backup"), "--data", &path("restored")]));
    assert!(error_message(&restored).contains(&format!("incomplete: it lacks contacts/{id}")));

    let stopped = node.terminate();
    let salvaged = run(grapevine().args(["salvage", "--data", text(&stopped.data)]));
    assert!(stdout_of(&salvaged).contains(&format!("contacts/{id} is lost")));
    let _node = NodeProcess::start(stopped);
    text_of(&url, &["recover", &path("good")]);
    assert_eq!(client.contact(&id).await.expect("it is back")["note"], NOTE);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn hub_and_leaf_name_salvage_if_only_the_leaf_had_the_damaged_value() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let hub = NodeProcess::start(Start::new("hub", directory.path(), &[]));
    let mut start = Start::new("shop", directory.path(), &[hub.seed()]);
    start.more.extend(["--link", "metered"].map(Into::into));
    let shop = NodeProcess::start(start);
    let urls = [hub.url(), shop.url()];
    let nodes = urls.each_ref().map(NodeClient::new);
    all_agree(&nodes).await;
    let hub = hub.terminate();
    nodes[1].put_kv("key", NOTE).await.expect("it is written");
    let shop = shop.terminate();
    damage(&shop, NOTE.as_bytes());
    let warns = async |node: &NodeClient, words: &str| {
        until(words, async || {
            let status = node.get("/v1/cluster").await.expect("the node responds");
            let warnings = status["warnings"].to_string();
            (warnings.contains(words) && warnings.contains("grapevine salvage"))
                .then_some(())
                .ok_or(status)
        })
        .await;
    };

    let shop = NodeProcess::start(shop);
    warns(&nodes[1], "connect hub, which may have one").await;
    let _hub = NodeProcess::start(hub);
    for node in nodes.iter().rev() {
        warns(node, "no member has a copy of the damaged data of shop").await;
    }
    until("the reason in `cluster wait`", async || {
        let output = run_on(&urls[0], &["cluster", "wait", "--for", "1"]);
        error_message(&output)
            .contains("grapevine salvage")
            .then_some(())
            .ok_or(output)
    })
    .await;

    let shop = shop.terminate();
    let salvaged = run(grapevine().args(["salvage", "--data", text(&shop.data)]));
    assert!(stdout_of(&salvaged).contains("kv/key is lost"));
    let _shop = NodeProcess::start(shop);
    all_agree(&nodes).await;
}
