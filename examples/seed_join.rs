//! Three nodes form a cluster through a seed. Each counts one visit, and then each reads all three.
//!
//! Run it with `cargo run --example seed_join`.

use std::time::Duration;

use anyhow::{Result, ensure};
use grapevine::Node;

#[tokio::main]
async fn main() -> Result<()> {
    let first = Node::builder("first").temporary().start().await?;
    // The address of one node is enough. Gossip tells the second and the third of each other.
    let seed = first.peer_addr();
    let second = Node::builder("second")
        .temporary()
        .seed(seed)
        .start()
        .await?;
    let third = Node::builder("third")
        .temporary()
        .seed(seed)
        .start()
        .await?;

    let nodes = [first, second, third];
    for node in &nodes {
        node.counters().increment("visits", 1).await?;
        node.cluster().wait(Duration::from_secs(60)).await?;
    }
    for node in &nodes {
        let status = node.cluster().status().await?;
        let members = status.members.len();
        let visits = node.counters().get("visits").await?.value.value;
        println!("{}: {members} members, {visits} visits", status.node.name);
        ensure!(members == 3 && visits == 3);
    }
    Ok(())
}
