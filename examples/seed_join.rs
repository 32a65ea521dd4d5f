//! Three nodes form a cluster through a seed node. A value that is written on one node is read on
//! the others.
//!
//! `cargo run --example seed_join`

use std::{
    error::Error,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use grapevine_client::{Client, ClientOptions};
use grapevine_config::NodeConfig;
use grapevine_node::Node;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let first = start("first", directory.path(), vec![]).await?;
    // The address of one node is enough to join.
    let seed = first.peer_addr().to_string();
    let second = start("second", directory.path(), vec![seed.clone()]).await?;
    let third = start("third", directory.path(), vec![seed]).await?;
    let nodes = [first, second, third];
    let urls: Vec<String> = nodes
        .iter()
        .map(|node| format!("http://{}", node.http_addr()))
        .collect();

    let result = use_cluster(&urls).await;
    for node in nodes {
        node.shutdown().await;
    }
    result
}

async fn start(name: &str, directory: &Path, seeds: Vec<String>) -> Result<Node, Box<dyn Error>> {
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = NodeConfig::new(name, directory.join(name), free, free);
    config.seeds = seeds;
    Ok(Node::start(config).await?)
}

async fn use_cluster(urls: &[String]) -> Result<(), Box<dyn Error>> {
    // One client per node, to choose the node that answers. A client of all nodes would switch
    // between them.
    let clients = urls
        .iter()
        .map(|url| ClientOptions::default().node(url)?.connect())
        .collect::<Result<Vec<_>, _>>()?;
    let started = Instant::now();
    for client in &clients {
        wait_for_members(client, urls.len()).await?;
    }
    println!("All nodes see each other after {:?}", started.elapsed());

    let greeting = "hello from the first";
    clients[0]
        .kv()
        .put("greeting", "text/plain", greeting)
        .await?;
    for client in &clients {
        client.counters().increment("visits", 1).await?;
    }
    for (client, url) in clients.iter().zip(urls) {
        // Returns as soon as all members have the same data as this node.
        let convergence = client.cluster().converged(Duration::from_secs(10)).await?;
        if !convergence.converged {
            return Err(format!(
                "{url} does not have the same data as the others: {convergence:?}"
            )
            .into());
        }
        let greeting = client.kv().get("greeting").await?;
        let greeting = greeting.ok_or("the greeting is missing")?.value;
        let visits = client.counters().get("visits").await?.value;
        println!(
            "{url}: greeting {:?}, visits {}",
            greeting.bytes, visits.value
        );
    }
    Ok(())
}

/// Waits until a node sees `count` live members.
async fn wait_for_members(client: &Client, count: usize) -> Result<(), Box<dyn Error>> {
    let deadline = Instant::now() + Duration::from_secs(20);
    while Instant::now() < deadline {
        let status = client.cluster().status().await?;
        let alive = status.members.iter().filter(|member| member.alive);
        if alive.count() == count {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Err(format!("a node does not see {count} members").into())
}
