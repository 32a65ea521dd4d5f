//! The text that `grapevine dev` prints when its nodes are ready.

use std::fs;

use comfy_table::{Table, presets};
use grapevine_node::Node;
use grapevine_secret::write_private;
use grapevine_service::RequestSource;
use serde_json::json;

use super::cluster::DevCluster;

/// Returns a table of the nodes, commands to try, and the address of the playground.
pub(super) async fn welcome(
    cluster: &DevCluster,
    first: &Node,
    playground: &str,
) -> anyhow::Result<String> {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_header(["name", "HTTP", "Redis", "peers", "data directory"]);
    for node in &cluster.nodes {
        let config = &node.config;
        table.add_row([
            config.name.clone(),
            node.url(),
            config.redis.map_or_default(|address| address.to_string()),
            config.peer.to_string(),
            config.data.display().to_string(),
        ]);
    }
    let mut parts = vec![table.to_string()];
    if let Some(stored) = first.store().snapshot().state().layout() {
        let copies = stored.layout.replication_factor;
        let size = cluster.nodes.len();
        parts.push(format!("Each partition is on {copies} of {size} nodes."));
    }
    if cfg!(debug_assertions) {
        parts.push(
            "This build is not optimized. For a fast one, use `cargo run --release -- dev`.".into(),
        );
    }
    let login = login_flag(cluster, first).await?;
    let [one, two, three] = [0, 1, 2].map(|index| cluster.nodes[index % cluster.nodes.len()].url());
    let is_alone = cluster.nodes.len() == 1;
    let steps = if is_alone {
        "Write a value, read it"
    } else {
        "Write to one node, read from another"
    };
    parts.push(format!(
        "{steps}, show the cluster:\n\n  \
         curl -X PUT {one}/v1/kv/greeting -H 'content-type: text/plain' -d 'hello'{login}\n  \
         curl {two}/v1/kv/greeting{login}\n  \
         curl {three}/v1/cluster{login}"
    ));
    if cfg!(feature = "web") {
        parts.push(if is_alone {
            format!("Open {playground} in a browser.")
        } else {
            format!("Open {playground} in a browser, and see the nodes merge.")
        });
    }
    parts.push("Ctrl-C stops the nodes. The next run uses the same data.".to_owned());
    Ok(parts.join("\n\n"))
}

/// Returns the flag that curl needs once the cluster has access tokens. It names a file with a
/// valid token, which this function creates if necessary.
async fn login_flag(cluster: &DevCluster, node: &Node) -> anyhow::Result<String> {
    let admits = |token: Option<&str>| {
        node.service()
            .clients
            .admit(token, RequestSource::local())
            .is_ok()
    };
    if admits(None) {
        return Ok(String::new());
    }
    let path = cluster.options.data.join("dev.token");
    if !fs::read_to_string(&path).is_ok_and(|token| admits(Some(&token))) {
        // With JWTs, the cluster is closed from its start. Nobody else could then store a schema.
        let draft = serde_json::from_value(json!({"name": "grapevine dev", "role": "admin"}))?;
        let token = node.handle().tokens().create(&draft).await?.token;
        write_private(&path, token.as_bytes())?;
        cluster.wait_until_joined().await;
    }
    Ok(format!(
        " -H \"Authorization: Bearer $(cat '{}')\"",
        path.display()
    ))
}
