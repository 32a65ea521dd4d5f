//! Two workers of which one works. It stops, and the other takes over. Then the first wakes up, and
//! cannot change anything.
//!
//! `cargo run --example one_worker`

use std::{
    error::Error,
    net::SocketAddr,
    time::{Duration, Instant},
};

use grapevine_client::{Client, ClientError, ClientOptions, Leadership};
use grapevine_config::NodeConfig;
use grapevine_node::Node;

const LEASE: &str = "report";
/// A worker that dies is replaced after this time.
const TTL: Duration = Duration::from_secs(3);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let node = Node::start(NodeConfig::new(
        "only",
        directory.path().join("only"),
        free,
        free,
    ))
    .await?;
    let url = format!("http://{}", node.http_addr());
    let result = use_lease(&url).await;
    node.shutdown().await;
    result
}

async fn use_lease(url: &str) -> Result<(), Box<dyn Error>> {
    let client = ClientOptions::default().node(url)?.connect()?;
    // Once for each cluster. A real one has three or five voters.
    client
        .leases()
        .set_voters(&["only".to_owned()], false)
        .await?;

    let ann = elected(&client, "ann").await?;
    let waiting = {
        let client = client.clone();
        tokio::spawn(async move { client.leases().elect(LEASE, "bob", TTL).await })
    };
    write(ann.client(), "ann").await?;
    // Ann is paused, killed or cut off: nobody renews the lease, and nobody releases it.
    let woken = ann.client().clone();
    drop(ann);
    let stopped = Instant::now();
    let bob = waiting.await??;
    println!(
        "bob took over {:?} after ann had stopped",
        stopped.elapsed()
    );
    write(bob.client(), "bob").await?;
    // Ann wakes up, and does not know yet that her time is over.
    match write(&woken, "ann").await {
        Ok(()) => return Err("ann wrote too late".into()),
        Err(error) => println!("ann is refused: {error}"),
    }

    // Bob is done, so the next one does not wait for the end of the lease.
    bob.resign().await?;
    let ann = elected(&client, "ann").await?;
    ann.resign().await?;
    Ok(())
}

/// Writes the state of the work, as the holder of the lease.
async fn write(client: &Client, name: &str) -> Result<(), ClientError> {
    let state = format!("written by {name}");
    client.kv().put("report", "text/plain", state).await?;
    Ok(())
}

async fn elected(client: &Client, name: &str) -> Result<Leadership, Box<dyn Error>> {
    let requested_at = Instant::now();
    let leadership = client.leases().elect(LEASE, name, TTL).await?;
    let token = leadership.token();
    println!(
        "{name} works with the fencing token {token}, after {:?}",
        requested_at.elapsed()
    );
    Ok(leadership)
}
