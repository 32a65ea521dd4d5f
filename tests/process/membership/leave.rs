//! A node that leaves for good waits until another member holds everything that it wrote.

use reqwest::Method;
use tokio::task::spawn_blocking;

use crate::support::{
    client::{NodeClient, RequestError},
    cluster::{clients, joined},
    wait::until,
};

/// Asks a node to leave, and returns the status of the response.
async fn leave(node: &NodeClient, wait: &str) -> Result<u16, RequestError> {
    let path = format!("/v1/cluster/leave?wait={wait}");
    let response = node.send(Method::POST, &path, None).await?;
    Ok(response.status().as_u16())
}

/// Returns true if `/readyz` says that the node is leaving.
async fn is_leaving(node: &NodeClient) -> Result<bool, RequestError> {
    let response = node.send(Method::GET, "/readyz", None).await?;
    let status = response.status().as_u16();
    let readiness: serde_json::Value = response
        .json()
        .await
        .map_err(|error| RequestError(error.to_string()))?;
    let leaves = readiness["checks"]["leaving"]["ok"] == false;
    assert!(!leaves || status == 503, "{readiness}");
    Ok(leaves)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_not_leave_while_it_alone_holds_a_write() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let nodes = joined(directory.path(), &["ann", "bob"]).await;
    let of_nodes = clients(&nodes);
    let [ann, bob] = [&of_nodes[0], &of_nodes[1]];
    nodes[0].signal("STOP");
    bob.put_kv("k", "v")
        .await
        .expect("the write is acknowledged");
    let refused = leave(bob, "300ms").await.expect("the node answers");
    // Ann lacks the write, or counts as absent.
    assert!([409, 504].contains(&refused), "{refused}");
    assert!(!is_leaving(bob).await.expect("the node answers"));
    let request = {
        let bob = bob.clone();
        tokio::spawn(async move { leave(&bob, "20s").await })
    };
    until("readiness that reports the leaving", async || {
        let leaves = is_leaving(bob).await?;
        // The node gives up leaving if Ann counts as absent.
        let over = leaves || request.is_finished();
        over.then_some(())
            .ok_or(RequestError("the node is still ready".to_owned()))
    })
    .await;
    nodes[0].signal("CONT");
    let first = request.await.expect("the task does not panic");
    if first.expect("the node answers") != 200 {
        until("a node that leaves", async || {
            match leave(bob, "5s").await? {
                200 => Ok(()),
                status => Err(RequestError(status.to_string())),
            }
        })
        .await;
    }
    assert!(is_leaving(bob).await.expect("the node answers"));
    let mut nodes = nodes;
    let gone = nodes.pop().expect("there are two");
    spawn_blocking(move || gone.kill_nine())
        .await
        .expect("the process is killed");
    let stored = ann.get_kv("k").await.expect("the node answers");
    assert_eq!(stored.as_deref(), Some("v"));
}
