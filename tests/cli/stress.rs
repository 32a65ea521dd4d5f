//! Tests of `grapevine stress`: it reports every acknowledged write that is missing.

use grapevine_client::{Client, ClientOptions, Condition};
use serde_json::Value;

use crate::support::{
    nodes::{TestCluster, nobody, url},
    program::{error_message, grapevine, run},
    wait::until,
};

fn client(node: &str) -> Client {
    let options = ClientOptions::default()
        .node(node)
        .expect("the address is valid");
    options.connect().expect("the client has a node")
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn stress_finds_all_acknowledged_writes_on_every_node_and_removes_them() {
    let site = TestCluster::new();
    let first = site.start("first", &[]).secret().await;
    let second = site.start("second", &[&first]).secret().await;
    let nodes = [url(&first), url(&second)];
    let wait = ["cluster", "wait", "--members", "2", "--node", &nodes[0]];
    let joined = run(grapevine().args(wait));
    assert!(joined.status.success(), "{}", error_message(&joined));
    let output = run(grapevine().args([
        "stress",
        "--json",
        "--connections",
        "8",
        "--duration",
        "3s",
        "--mix",
        "counter,kv,contacts,topic",
        "--node",
        &nodes[0],
        "--node",
        &nodes[1],
    ]));
    assert!(output.status.success(), "{}", error_message(&output));
    let report: Value = serde_json::from_slice(&output.stdout).expect("the output is JSON");
    assert_eq!(report["wrong"], 0, "{report}");
    let acknowledged = report["acknowledged"]
        .as_u64()
        .expect("the field is a number");
    let verified = report["verified"].as_u64().expect("the field is a number");
    assert!(acknowledged > 8, "{report}");
    // Counters, values, contacts and topics, on two nodes.
    assert!(verified >= 2 * 4, "{report}");
    assert!(report["latency_ms"]["p99"].as_f64() >= report["latency_ms"]["p50"].as_f64());
    let client = client(&nodes[0]);
    assert_eq!(
        client
            .kv()
            .list("stress/")
            .take(1)
            .await
            .expect("the node returns a list"),
        []
    );
    assert_eq!(
        client
            .contacts()
            .list()
            .take(1)
            .await
            .expect("the node returns a list"),
        []
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn stress_reports_a_counter_that_was_reset_during_the_run() {
    let node = TestCluster::new().start("one", &[]).secret().await;
    let node = url(&node);
    let arguments = [
        "stress",
        "--connections",
        "4",
        "--duration",
        "3s",
        "--mix",
        "counter,kv",
    ];
    let mut command = grapevine();
    command.args(arguments).args(["--node", &node]);
    let loading = tokio::task::spawn_blocking(move || run(&mut command));
    let client = client(&node);
    let counted = until("count", async || {
        let mut counters = client.counters().list("stress/");
        let counter = counters.next().await.map_err(|error| error.to_string())?;
        counter
            .filter(|counter| counter.value > 0)
            .ok_or_else(|| "none".to_owned())
    })
    .await;
    let counters = client.counters();
    let reset = counters.reset(&counted.key, &Condition::None).await;
    reset.expect("the write is acknowledged");
    let output = loading.await.expect("the program runs");
    let report = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(1), "{report}");
    assert!(report.contains("1 wrong"), "{report}");
    assert!(report.contains(&counted.key), "{report}");
    assert!(error_message(&output).contains("acknowledged"));
}

#[test]
fn stress_fails_at_once_if_a_node_cannot_be_reached() {
    let output = run(grapevine().args(["stress", "--duration", "1s", "--node", &nobody()]));
    assert_eq!(output.status.code(), Some(3), "{}", error_message(&output));
    for wrong in ["", "10", "s", "-1s", "1x"] {
        let output = run(grapevine().args(["stress", "--duration", wrong]));
        assert_eq!(output.status.code(), Some(2), "{wrong}");
    }
}
