//! An address book: adds, edits, finds and removes a contact.
//!
//! `cargo run --example contact_book` uses a temporary node inside the program.
//! `cargo run --example contact_book -- http://127.0.0.1:7801` uses a running node over HTTP.

use anyhow::{Result, ensure};
use grapevine::{Client, ClientOptions, ContactBody, Node, PhoneBody};
use serde_json::json;

#[tokio::main]
async fn main() -> Result<()> {
    // A node has all methods of a client, so the same code works with both.
    if let Some(url) = std::env::args().nth(1) {
        use_contacts(&ClientOptions::default().node(&url)?.connect()?).await
    } else {
        let node = Node::temporary().await?;
        use_contacts(&node).await
    }
}

async fn use_contacts(client: &Client) -> Result<()> {
    let contacts = client.contacts();
    let phone = PhoneBody {
        number: "+84 24 3825 0000".into(),
        ..PhoneBody::default()
    };
    let minh = ContactBody {
        name: Some("Nguyễn Thị Minh".into()),
        phones: vec![phone],
        ..ContactBody::default()
    };
    let id = contacts.create(&minh).await?.id;

    // A patch changes only the fields that it names. With a condition, it is refused if the contact
    // has changed since we read it.
    let unchanged = contacts.get(&id).await?.unchanged();
    let captain = json!({"title": "Captain"});
    contacts.patch(&id, &captain, &unchanged).await?;
    let pilot = json!({"title": "Pilot"});
    ensure!(contacts.patch(&id, &pilot, &unchanged).await.is_err());

    // A search ignores case and accents.
    let mut matches = contacts.find(Some("nguyen"), None);
    while let Some(contact) = matches.next().await? {
        println!("found {}, title {:?}", contact.name, contact.title);
    }

    contacts.delete(&id).await?;
    Ok(())
}
