//! An inventory on two nodes inside one program. They are edited apart, and then merge.
//!
//! Run it with `cargo run --example inventory`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use grapevine::{Node, Record, Table};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Tool {
    stock: i64,
    state: State,
}

#[derive(Debug, Serialize, Deserialize)]
enum State {
    OnShelf,
    Lent { to: String },
    Broken { part: String },
}

fn tools(node: &Node) -> Table<Tool> {
    node.table("tools")
}

#[tokio::main]
async fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let open = |name| Node::builder(name).data(directory.path().join(name));

    let office = open("office").start().await?;
    let saw = Tool {
        stock: 10,
        state: State::OnShelf,
    };
    tools(&office).put("saw", &saw).await?;
    let van = open("van").seed(office.peer_addr()).start().await?;
    ensure!(van.wait_until_synced(Duration::from_secs(60)).await);
    println!("both nodes have {saw:?}");

    // Each node is edited while the other one is off.
    drop(office);
    let lend = |saw: &mut Tool| saw.state = State::Lent { to: "Ada".into() };
    tools(&van).update("saw", lend).await?;
    tools(&van).add("saw", "stock", -3).await?;
    println!("the van takes 3; synced: {}", van.is_synced().await);
    drop(van);

    let office = open("office").start().await?;
    let damage = |saw: &mut Tool| {
        saw.state = State::Broken {
            part: "blade".into(),
        }
    };
    tools(&office).update("saw", damage).await?;
    tools(&office).add("saw", "stock", -2).await?;
    println!("the office takes 2");

    // The van comes back, and the office sees its edits arrive.
    let mut changes = tools(&office).watch(None).await?;
    let van = open("van").start().await?;
    van.add_seed(office.peer_addr())?;
    let change = changes.next().await.context("the office has stopped")??;
    let saw = change
        .record
        .and_then(Record::into_whole)
        .context("the saw is gone")?;
    println!("merged: {saw:?}");
    ensure!(saw.stock == 10 - 3 - 2);

    for conflict in tools(&office).conflicts("saw").await? {
        let lost = conflict.lost.value;
        println!("conflict in {}: {lost} has lost", conflict.field);
    }
    Ok(())
}
