//! A copy that is restored from a backup never joins the cluster of the backup.

use std::path::Path;

use serde_json::Value;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients},
    process::{NodeProcess, Start},
    program::{error_message, grapevine, report, run, run_on, text, text_of},
    wait::eventually,
};

fn restore(file: &Path, data: &Path, more: &[&str]) -> Value {
    let arguments = ["restore", text(file), "--data", text(data), "--json"];
    report(&run(grapevine().args(arguments).args(more)))
}

async fn status(node: &NodeProcess) -> Value {
    let client = NodeClient::new(node.url());
    client.get("/v1/cluster").await.expect("the node answers")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_exchanges_nothing_with_the_original_even_with_its_settings_and_as_its_seed() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let parent = directory.path();
    let file = directory.path().join("backup");
    let ann = NodeProcess::start(Start::new("ann", parent, &[]));
    text_of(&ann.url(), &["kv", "put", "price", "3"]);
    text_of(&ann.url(), &["backup", "-o", text(&file)]);
    text_of(&ann.url(), &["kv", "delete", "price"]);
    let member = restore(&file, &parent.join("member"), &[]);
    assert_eq!(member["kind"], "member");
    assert_eq!(member["cluster"], status(&ann).await["node"]["cluster"]);
    let restored = restore(&file, &parent.join("copy"), &["--copy"]);
    assert_eq!(restored["kind"], "copy");
    assert_ne!(restored["cluster"], member["cluster"]);

    let copy = NodeProcess::start(Start::new("copy", parent, &[ann.seed()]));
    text_of(&copy.url(), &["kv", "put", "test", "1"]);
    eventually("the refusal of the copy", async || {
        let logs = ann.logged() + &copy.logged();
        logs.lines()
            .find(|line| line.contains("WARN") && line.contains("cluster"))
            .map(drop)
    })
    .await;
    for node in [&ann, &copy] {
        let status = status(node).await;
        assert_eq!(
            status["members"].as_array().map(Vec::len),
            Some(1),
            "{status}"
        );
    }
    assert_eq!(text_of(&copy.url(), &["kv", "get", "price"]).trim(), "3");
    assert!(!run_on(&ann.url(), &["kv", "get", "test"]).status.success());

    // Its backups belong to the copy too.
    text_of(&copy.url(), &["backup", "-o", text(&file)]);
    let refused = error_message(&run_on(&ann.url(), &["bundle", "import", text(&file)]));
    assert!(
        refused.contains("comes from the cluster copy-"),
        "{refused}"
    );
    restore(&file, &parent.join("second"), &[]);
    let second = NodeProcess::start(Start::new("second", parent, &[ann.seed()]));
    assert_eq!(
        status(&second).await["node"]["cluster"],
        restored["cluster"]
    );
    all_agree(&clients(&[copy, second])).await;
}
