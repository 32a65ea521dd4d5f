//! Absent members: the status names them and says since when they are absent, and a replacement
//! takes the place of a lost node.

use std::{fs, path::Path};

use reqwest::Method;
use serde_json::Value;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{all_agree, all_see_all, clients, joined},
    ports::unused_address,
    process::{NodeProcess, Start},
    program::{grapevine, run},
    wait::until,
};

/// Returns a node that has deleted something, while another member died before it heard of the
/// deletion.
async fn left_behind(directory: &Path) -> (NodeProcess, NodeClient, Start) {
    let mut nodes = joined(directory, &["ann", "bob"]).await;
    let of_nodes = clients(&nodes);
    for key in 0..20 {
        let written = of_nodes[0].put_kv(&format!("k{key}"), "x").await;
        written.expect("the key is written");
    }
    all_agree(&of_nodes).await;
    let gone = nodes.pop().expect("there are two nodes").kill_nine();
    let ann = nodes.pop().expect("there are two nodes");
    for key in 0..20 {
        let path = format!("/v1/kv/k{key}");
        let deleted = of_nodes[0].bytes(Method::DELETE, &path, None).await;
        deleted.expect("the key is deleted");
    }
    (ann, of_nodes[0].clone(), gone)
}

/// Waits until the status has exactly these names in `blocked_by` and on the member list.
async fn status_with(node: &NodeClient, blocked_by: &[&str], members: &[&str]) -> Value {
    until("the expected members and blockers", async || {
        let cluster = node.get("/v1/cluster").await?;
        let names = |list: &Value| -> Vec<String> {
            let list = list.as_array().into_iter().flatten();
            list.filter_map(|one| Some(one["name"].as_str()?.to_owned()))
                .collect()
        };
        let as_expected = names(&cluster["collection"]["blocked_by"]) == blocked_by
            && names(&cluster["members"]) == members;
        as_expected
            .then(|| cluster.clone())
            .ok_or_else(|| RequestError(cluster.to_string()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_node_with_an_empty_directory_replaces_its_lost_predecessor() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (_ann, ann, gone) = left_behind(directory.path()).await;
    let cluster = status_with(&ann, &["bob"], &["ann", "bob"]).await;
    let blocker = &cluster["collection"]["blocked_by"][0];
    assert_eq!(blocker["why"], "silent", "{cluster}");
    assert!(blocker["blocked_ms"].as_u64() > Some(0), "{cluster}");
    let metrics = ann.bytes(Method::GET, "/metrics", None).await;
    let metrics = String::from_utf8_lossy(&metrics.expect("the node answers")).into_owned();
    let series = r#"grapevine_collection_blocked_seconds{peer="bob",why="silent"}"#;
    assert!(metrics.contains(series), "{metrics}");
    fs::remove_dir_all(&gone.data).expect("the directory can be removed");
    let bob = NodeProcess::start(gone);
    let bob = NodeClient::new(bob.url());
    status_with(&ann, &[], &["ann", "bob"]).await;
    status_with(&bob, &[], &["ann", "bob"]).await;
    all_agree(&[ann, bob]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_lost_node_can_be_removed_by_its_name_although_another_node_has_the_name() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (ann_runs, ann, gone) = left_behind(directory.path()).await;
    fs::remove_dir_all(&gone.data).expect("the directory can be removed");
    let elsewhere = NodeProcess::start(Start {
        peer: unused_address().to_string(),
        ..gone
    });
    let bob = NodeClient::new(elsewhere.url());
    status_with(&ann, &["bob"], &["ann", "bob", "bob"]).await;
    // The lost node counts as alive for a second. Then only two of the three members do.
    all_see_all(&[ann.clone(), bob.clone()]).await;
    // One wrong name removes nobody.
    let mistyped =
        run(grapevine().args(["cluster", "forget", "bob", "bop", "--node", &ann_runs.url()]));
    assert!(!mistyped.status.success() && mistyped.stdout.is_empty());
    let forgotten = run(grapevine().args(["cluster", "forget", "bob", "--node", &ann_runs.url()]));
    assert!(forgotten.status.success(), "{forgotten:?}");
    let stdout = String::from_utf8_lossy(&forgotten.stdout).into_owned();
    assert!(stdout.starts_with("forgot bob ("), "{stdout}");
    status_with(&ann, &[], &["ann", "bob"]).await;
    let again = run(grapevine().args(["cluster", "forget", "bob", "--node", &ann_runs.url()]));
    assert!(!again.status.success(), "a live node cannot be removed");
}
