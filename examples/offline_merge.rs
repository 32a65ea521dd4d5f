//! Two nodes edit the same contact and the same counter while they are apart, and then merge.
//!
//! Run it with `cargo run --example offline_merge`.

use std::time::Duration;

use anyhow::{Result, ensure};
use grapevine::{Condition, ContactBody, Node};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let open = |name| Node::builder(name).data(directory.path().join(name));

    // In the harbour, the ship gets the address book of the shore.
    let shore = open("shore").start().await?;
    let ada = ContactBody {
        name: Some("Ada Lovelace".into()),
        ..ContactBody::default()
    };
    shore.contacts().put("ada", &ada, &Condition::None).await?;
    let ship = open("ship").seed(shore.peer_addr()).start().await?;
    ship.cluster().wait(TIMEOUT).await?;

    // Each node is edited while the other one is off, so neither sees the other's edits.
    drop(ship);
    let edit = json!({"title": "Analyst", "organization": "Engine Works"});
    shore
        .contacts()
        .patch("ada", &edit, &Condition::None)
        .await?;
    shore.counters().increment("cargo", 100).await?;
    drop(shore);

    let ship = open("ship").start().await?;
    let edit = json!({"title": "Captain", "note": "On board"});
    ship.contacts()
        .patch("ada", &edit, &Condition::None)
        .await?;
    ship.counters().decrement("cargo", 25).await?;

    // They meet again, and each sends what the other lacks.
    let shore = open("shore").seed(ship.peer_addr()).start().await?;
    shore.cluster().wait(TIMEOUT).await?;

    // Edits of different fields all stay. Of the two titles, the later one is visible.
    let ada = shore.contacts().get("ada").await?.value;
    println!("{:?}, {:?}, {:?}", ada.title, ada.organization, ada.note);
    ensure!(ada == ship.contacts().get("ada").await?.value);

    // The other title is not lost.
    let mut conflicts = shore.contacts().conflicts_of("ada");
    while let Some(conflict) = conflicts.next().await? {
        println!("conflict in {}: {}", conflict.field, conflict.lost.value);
    }

    let cargo = shore.counters().get("cargo").await?.value.value;
    println!("cargo: {cargo}");
    ensure!(cargo == 100 - 25);
    Ok(())
}
