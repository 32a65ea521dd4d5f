//! Two nodes inside one program, without HTTP: one writes, and the other watches.
//!
//! Run it with `cargo run --example embedded`.

use grapevine::{EmbeddedNode, NodeConfig, api::ContactBody};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let config = |name: &str, seeds| NodeConfig {
        name: name.to_owned(),
        data: directory.path().join(name),
        peer: ([127, 0, 0, 1], 0).into(),
        seeds,
        ..NodeConfig::default()
    };
    let office = EmbeddedNode::start(config("office", Vec::new())).await?;
    let mut changes = office.handle().watch().await?;

    let kiosk = EmbeddedNode::start(config("kiosk", vec![office.peer_addr().to_string()])).await?;
    let ada = ContactBody {
        name: Some("Ada Byron".to_owned()),
        ..ContactBody::default()
    };
    kiosk.handle().put_contact("ada", ada).await?;
    kiosk.handle().increment("visits", 1).await?;

    for _ in 0..2 {
        if let Some(change) = changes.next().await? {
            println!(
                "the office has received {} {}",
                change.collection, change.key
            );
        }
    }
    kiosk.shutdown().await;
    office.shutdown().await;
    Ok(())
}
