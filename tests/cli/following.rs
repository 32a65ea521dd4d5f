//! Tests of feeds while the only node stops and starts again.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use serde_json::Value;

use crate::support::{
    process::{NodeProcess, Start, lines_of},
    program::{command_for, text_of},
    wait::until,
};

#[tokio::test(flavor = "multi_thread")]
async fn watch_waits_for_its_only_node_and_says_so() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let mut watch = command_for(&[&node.url()], &["watch", "--prefix", "seen/", "--json"]);
    watch.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = watch.spawn().expect("the program runs");
    let lines = lines_of(watch.stdout.take().expect("the stream is piped"));
    // `watch` prints only changes after it has connected, so write until one arrives.
    until("change", async || {
        text_of(&node.url(), &["kv", "put", "seen/it", "x"]);
        lines.try_recv().map_err(|error| error.to_string())
    })
    .await;
    let again = node.kill_nine();
    let mut error_message = String::new();
    let complaints = watch.stderr.take().expect("the stream is piped");
    let mut complaints = BufReader::new(complaints);
    complaints
        .read_line(&mut error_message)
        .expect("the line is UTF-8");
    assert!(
        error_message.contains("trying again until a node answers"),
        "{error_message}"
    );
    let node = NodeProcess::start(again);
    until("change after the restart", async || {
        text_of(&node.url(), &["kv", "put", "seen/later", "x"]);
        let change = lines.try_recv().map_err(|error| error.to_string())?;
        let change: Value = serde_json::from_str(&change).expect("a line is JSON");
        let is_later = change["key"] == "seen/later";
        is_later.then_some(()).ok_or_else(|| change.to_string())
    })
    .await;
    watch.kill().expect("the program runs");
    watch.wait().expect("the process has ended");
}
