//! Session tokens and positions stay usable when a node crashes (invariant 36).

use reqwest::Method;
use serde_json::json;

use crate::support::{
    client::{NodeClient, http_client},
    cluster::{all_agree, clients, joined},
    process::NodeProcess,
    program::text_of,
    responses::send,
    wait::until,
};

/// Writes so many counters that the token must name a moment. Returns that token.
async fn write_batches(node: &NodeProcess) -> String {
    let increment =
        |number| json!({"collection": "counters", "op": "increment", "key": format!("c{number}")});
    let body = json!({"writes": (0..300).map(increment).collect::<Vec<_>>()});
    let mut token = None;
    for _ in 0..3 {
        let mut request = http_client().post(node.url() + "/v1/batch").json(&body);
        if let Some(token) = token {
            request = request.header("grapevine-token", token);
        }
        let response = send(request).await;
        token = response.headers()["grapevine-token"]
            .to_str()
            .ok()
            .map(str::to_owned);
    }
    token.expect("a token is ASCII")
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_session_goes_on_after_its_node_was_killed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = joined(directory.path(), &["ann", "bob", "cat"]).await;
    for round in 1..=6 {
        if round == 4 {
            text_of(
                &nodes[0].url(),
                &["cluster", "rebalance", "--replication-factor", "2", "--yes"],
            );
        }
        text_of(&nodes[0].url(), &["cluster", "wait"]);
        let node = nodes.remove(0);
        let token = write_batches(&node).await;
        nodes.push(NodeProcess::start(node.kill_nine()));
        for node in &nodes {
            let counter: serde_json::Value = until("a read in the session", async || {
                let request = http_client().get(node.url() + "/v1/counters/c7");
                let response = request.header("grapevine-token", &token).send().await?;
                response.error_for_status()?.json().await
            })
            .await;
            assert_eq!(counter["value"], 3 * round);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_position_is_gone_only_when_no_member_can_have_its_writes() {
    for is_forgotten in [false, true] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut nodes = joined(directory.path(), &["ann", "bob"]).await;
        all_agree(&clients(&nodes)).await;
        let ann = nodes.remove(0).kill_nine();
        // Ann never hears of the incarnation that gives the position.
        let bob = NodeProcess::start(nodes.remove(0).kill_nine());
        let client = NodeClient::new(bob.url());
        client.put_kv("key", "value").await.expect("it is written");
        let page = client.get("/v1/changes").await.expect("the node responds");
        let path = format!(
            "/v1/changes?since={}",
            page["token"].as_str().expect("a position")
        );
        let bob = bob.kill_nine();

        let ann = NodeProcess::start(ann);
        let client = NodeClient::new(ann.url());
        until("readiness", || client.bytes(Method::GET, "/readyz", None)).await;
        let status = async || {
            client
                .send(Method::GET, &path, None)
                .await
                .expect("the node responds")
                .status()
        };
        assert_eq!(status().await, 503);
        if is_forgotten {
            text_of(&ann.url(), &["cluster", "forget", "bob"]);
        } else {
            nodes.push(NodeProcess::start(bob));
        }
        let decided = until("a decision", async || {
            Some(status().await)
                .filter(|status| *status != 503)
                .ok_or(503)
        });
        assert_eq!(decided.await, if is_forgotten { 410 } else { 200 });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_can_go_on_with_a_node_that_is_behind() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = joined(directory.path(), &["ann", "bob"]).await;
    all_agree(&clients(&nodes)).await;
    let ann = nodes.remove(0).kill_nine();
    // Ann has no checkpoint of the incarnation that gives the position.
    let bob = NodeProcess::start(nodes.remove(0).kill_nine());
    let client = NodeClient::new(bob.url());
    client.put_kv("bob", "value").await.expect("it is written");
    let page = client.get("/v1/changes").await.expect("the node responds");
    let position = page["token"].as_str().expect("a position");
    let bob = bob.kill_nine();

    let ann = NodeProcess::start(ann);
    let client = NodeClient::new(ann.url());
    until("readiness", || client.bytes(Method::GET, "/readyz", None)).await;
    client.put_kv("ann", "value").await.expect("it is written");
    let path = format!("/v1/changes?allow_behind=true&since={position}");
    let page = client.get(&path).await.expect("the node responds");
    assert_eq!(page["awaited"], position);
    assert_eq!(page["items"][0]["key"], "ann");

    let since = page["token"].as_str().expect("a position");
    let path = format!("/v1/changes?allow_behind=true&since={since}&awaited={position}");
    let page = client.get(&path).await.expect("the node responds");
    assert_eq!(page["awaited"], position);
    assert_eq!(page["items"], json!([]));

    let _bob = NodeProcess::start(bob);
    let page = until("the missing write", async || {
        let page = client.get(&path).await.ok();
        page.filter(|page| page["awaited"].is_null())
            .ok_or("behind")
    })
    .await;
    assert_eq!(page["items"][0]["key"], "bob");
}
