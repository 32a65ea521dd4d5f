//! Several real processes: the first is the seed of the others. Functions wait until they agree.

use std::path::Path;

use serde_json::Value;

use super::{
    client::{NodeClient, RequestError},
    process::{NodeProcess, Start},
    wait::until,
};

/// Starts a node for each name, joined through the first, and waits until each sees all.
pub async fn joined(directory: &Path, names: &[&str]) -> Vec<NodeProcess> {
    let mut nodes: Vec<NodeProcess> = Vec::new();
    for name in names {
        let seeds: Vec<String> = nodes.first().map(NodeProcess::seed).into_iter().collect();
        nodes.push(NodeProcess::start(Start::new(name, directory, &seeds)));
    }
    all_see_all(&clients(&nodes)).await;
    nodes
}

/// Returns a client for each node.
pub fn clients(nodes: &[NodeProcess]) -> Vec<NodeClient> {
    nodes
        .iter()
        .map(|node| NodeClient::new(node.url()))
        .collect()
}

/// Returns the clients of three nodes.
pub fn three(nodes: &[NodeProcess]) -> [NodeClient; 3] {
    clients(nodes).try_into().expect("there are three")
}

/// Waits until every node has met the cluster and sees all nodes alive.
pub async fn all_see_all(nodes: &[NodeClient]) {
    for node in nodes {
        until("all members on every node", async || {
            let cluster = node.get("/v1/cluster").await?;
            if cluster["node"]["unmet"].is_null() && alive(&cluster).count() == nodes.len() {
                return Ok(());
            }
            Err(RequestError(cluster.to_string()))
        })
        .await;
    }
}

/// Waits until every node sees all others and reports that they agree. Convergence alone is not
/// enough, because a node that sees no member agrees with all it sees.
pub async fn all_agree(nodes: &[NodeClient]) {
    for node in nodes {
        until("agreement of all nodes", async || {
            node.get("/v1/cluster/convergence?wait=5s&live=true")
                .await?;
            let cluster = node.get("/v1/cluster").await?;
            let agreeing = alive(&cluster)
                .filter(|member| member["agrees"] == true)
                .count();
            if agreeing == nodes.len() && alive(&cluster).count() == nodes.len() {
                return Ok(());
            }
            Err(RequestError(cluster.to_string()))
        })
        .await;
    }
}

/// Checks that all nodes give the same response to this path, byte for byte, and returns it.
pub async fn same_bytes(nodes: &[NodeClient], path: &str) -> Vec<u8> {
    let mut responses = Vec::new();
    for node in nodes {
        let bytes = node
            .bytes(reqwest::Method::GET, path, None)
            .await
            .expect("every node answers");
        responses.push(bytes);
    }
    for response in &responses[1..] {
        assert_eq!(
            String::from_utf8_lossy(response),
            String::from_utf8_lossy(&responses[0]),
            "nodes differ on {path}"
        );
    }
    responses.swap_remove(0)
}

/// The live members in a response of `/v1/cluster`.
fn alive(cluster: &Value) -> impl Iterator<Item = &Value> {
    cluster["members"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|member| member["alive"] == true)
}
