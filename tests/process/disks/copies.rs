//! Copies of a data directory: with an old copy that is put back after the cluster moved on, and
//! with two processes on one directory, no increment is lost or repeated.

use std::fs;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients, joined, same_bytes},
    process::{NodeProcess, Start, copy_directory},
    program::{error_message, grapevine, run},
};

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_of_a_directory_neither_loses_nor_repeats_an_increment() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut nodes = joined(directory.path(), &["one", "two", "three"]).await;
    let mut expected = 0;
    for (node, by) in clients(&nodes).iter().zip([5, 7, 11]) {
        node.increment("visits", by)
            .await
            .expect("the write is acknowledged");
        expected += by;
    }
    all_agree(&clients(&nodes)).await;

    // The copy equals a backup of a node that is down.
    let third = nodes.pop().expect("the third node runs").kill_nine();
    let copy = directory.path().join("copy");
    copy_directory(&third.data, &copy);
    nodes.push(NodeProcess::start(third));

    // The cluster makes progress, the third node most of all.
    for (node, by) in clients(&nodes).iter().zip([1, 2, 100]) {
        node.increment("visits", by)
            .await
            .expect("the write is acknowledged");
        node.put_kv("latest", &format!("by {by}"))
            .await
            .expect("the write is acknowledged");
        expected += by;
    }
    all_agree(&clients(&nodes)).await;

    let third = nodes.pop().expect("the third node runs").terminate();
    fs::remove_dir_all(&third.data).expect("the file can be removed");
    copy_directory(&copy, &third.data);
    nodes.push(NodeProcess::start(third));
    // The restored node counts before it hears from its peers.
    let restored = NodeClient::new(nodes[2].url());
    restored
        .increment("visits", 1_000)
        .await
        .expect("the write is acknowledged");
    expected += 1_000;

    let clients = clients(&nodes);
    all_agree(&clients).await;
    for node in &clients {
        let value = node.counter("visits").await.expect("the node answers");
        assert_eq!(
            value,
            i64::try_from(expected).expect("the message is small")
        );
    }
    same_bytes(&clients, "/v1/counters/visits").await;
    assert_eq!(same_bytes(&clients, "/v1/kv/latest").await, b"by 100");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_one_directory_exits_and_does_no_harm() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
    let client = NodeClient::new(node.url());
    client
        .put_kv("before", "it")
        .await
        .expect("the write is acknowledged");

    let output = run(grapevine()
        .args(["serve", "--name", "two", "--http", "127.0.0.1:0"])
        .args(["--peer", "127.0.0.1:0", "--data"])
        .arg(node.data()));
    let message = error_message(&output);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(
        output.stdout.is_empty(),
        "the second process printed that it serves"
    );
    let last = message
        .lines()
        .last()
        .expect("the second process reports an error");
    for part in ["grapevine: ", &node.data().display().to_string(), "process"] {
        assert!(last.contains(part), "{message:?} does not contain {part:?}");
    }
    assert!(!message.contains("panicked"), "{message}");

    client
        .put_kv("after", "it")
        .await
        .expect("the write is acknowledged");
    let node = NodeProcess::start(node.kill_nine());
    let client = NodeClient::new(node.url());
    for key in ["before", "after"] {
        let value = client.get_kv(key).await.expect("the node answers");
        assert_eq!(value.as_deref(), Some("it"));
    }
}
