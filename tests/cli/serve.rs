//! Tests of `grapevine serve` under a supervisor: the ready line, the end after SIGTERM, and the
//! log format.

use std::fs;

use reqwest::Method;
use serde_json::Value;

use crate::support::{
    client::NodeClient,
    process::{NodeProcess, Start},
    program::{grapevine, run},
};

#[test]
fn a_node_prints_its_addresses_and_exits_with_zero_after_sigterm() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut start = Start::new("one", directory.path(), &[]);
    start.more = ["--log-format", "json"].map(Into::into).to_vec();
    start.http = "127.0.0.1:0".to_owned();
    start.peer = "127.0.0.1:0".to_owned();
    let node = NodeProcess::start(start);
    assert!(!node.url().ends_with(":0"));
    assert!(!node.seed().ends_with(":0"));
    // Panics unless the exit code is 0.
    node.terminate();
    let log = fs::read_to_string(directory.path().join("one.log")).expect("the log file exists");
    assert_ne!(log, "");
    for line in log.lines() {
        let line: Value = serde_json::from_str(line).expect("every line is JSON");
        assert!(line["level"].is_string(), "{line}");
    }
}

/// Without the feature `float_roundtrip` of `serde_json`, the last digits change.
#[tokio::test]
async fn a_number_comes_back_with_the_digits_that_were_written() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("one", directory.path(), &[]));
    let client = NodeClient::new(node.url());
    let fields = r#"{"latitude":51.248178375505404}"#;
    let body = Some(("application/json", fields.into()));
    let written = client.bytes(Method::PUT, "/v1/maps/home", body).await;
    written.expect("the write is acknowledged");
    let read = client.bytes(Method::GET, "/v1/maps/home", None).await;
    let read = read.expect("the node responds");
    assert_eq!(String::from_utf8_lossy(&read), fields);
}

#[cfg(not(feature = "otlp"))]
#[test]
fn a_program_without_otlp_support_warns_that_it_exports_no_traces() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let mut start = Start::new("one", directory.path(), &[]);
    start.variables = vec![("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1".into())];
    NodeProcess::start(start).terminate();
    let log = fs::read_to_string(directory.path().join("one.log")).expect("the log file exists");
    assert!(log.contains("without the feature `otlp`"), "{log}");
}

#[test]
fn a_file_that_cannot_be_opened_is_reported_with_its_directory() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let data = NodeProcess::start(Start::new("one", directory.path(), &[]))
        .terminate()
        .data;
    for name in ["data.redb", "wal.log"] {
        // Permissions would not stop root.
        fs::remove_file(data.join(name)).expect("the file exists");
        fs::create_dir(data.join(name)).expect("the name is free");
        let serve = "serve --name one --http 127.0.0.1:0 --peer 127.0.0.1:0 --data";
        let output = run(grapevine().args(serve.split(' ')).arg(&data));
        let message = String::from_utf8_lossy(&output.stderr);
        let expected = format!("the data directory {} cannot be used", data.display());
        assert!(message.contains(&expected), "{name}: {message}");
    }
}

#[test]
fn help_and_version_work_without_settings() {
    for flag in ["--help", "--version"] {
        let output = run(grapevine().arg(flag));
        assert!(output.status.success());
        assert!(String::from_utf8_lossy(&output.stdout).contains("grapevine"));
    }
}

#[test]
fn an_unknown_command_exits_with_two() {
    assert_eq!(run(grapevine().arg("sing")).status.code(), Some(2));
}
