//! An address book over HTTP, with the Rust client. It shows how a program uses a cluster.
//!
//! `cargo run --example contact_book` starts its own node with a temporary directory.
//! `cargo run --example contact_book -- http://127.0.0.1:7801 http://127.0.0.1:7802` uses running
//! nodes, and removes its contacts at the end.

use std::{env, error::Error, net::SocketAddr};

use grapevine_client::{Client, ClientOptions, Condition, ContactBody, EmailBody, PhoneBody};
use grapevine_config::NodeConfig;
use grapevine_node::Node;
use serde_json::json;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes: Vec<String> = env::args().skip(1).collect();
    if !nodes.is_empty() {
        return use_contacts(&client(&nodes)?).await;
    }
    let directory = tempfile::tempdir()?;
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let config = NodeConfig::new("book", directory.path().join("book"), free, free);
    let node = Node::start(config).await?;
    let result = use_contacts(&client(&[format!("http://{}", node.http_addr())])?).await;
    node.shutdown().await;
    result
}

fn client(nodes: &[String]) -> Result<Client, Box<dyn Error>> {
    let mut options = ClientOptions::default();
    for node in nodes {
        options = options.node(node)?;
    }
    Ok(options.connect()?)
}

async fn use_contacts(client: &Client) -> Result<(), Box<dyn Error>> {
    let contacts = client.contacts();

    println!("Add three contacts through {}", client.ping().await?);
    let mut ids = Vec::new();
    for contact in sample_contacts() {
        // If there is no response, the client retries through another node. The contact is still
        // created only once.
        let created = contacts.create(&contact).await?;
        println!("  {} is {}", created.name, created.id);
        ids.push(created.id);
    }

    println!("Edit one: set the title, remove the note, keep the rest");
    let patch = json!({ "title": "Captain", "note": null });
    let before = contacts.get(&ids[2]).await?;
    let edited = contacts.patch(&ids[2], &patch, &before.unchanged()).await?;
    let edited = &edited.value;
    println!(
        "  {}: title {:?}, note {:?}",
        edited.name, edited.title, edited.note
    );

    println!("An edit of an old version is refused");
    let late = contacts.patch(&ids[2], &patch, &before.unchanged()).await;
    if let Err(error) = late {
        println!("  {error}");
    }
    let unconditional = contacts.patch(&ids[2], &patch, &Condition::None).await?;
    println!("  title {:?}", unconditional.value.title);

    println!("Read one");
    let minh = contacts.get(&ids[0]).await?.value;
    println!("  {}: {}", minh.name, minh.phones[0].number);

    println!("List all, page by page");
    let mut all = contacts.list();
    while let Some(contact) = all.next().await? {
        println!("  {}", contact.name);
    }

    println!("Remove the three contacts");
    for id in &ids {
        contacts.delete(id).await?;
        let gone = contacts.get(id).await;
        let gone = gone.is_err_and(|error| error.is_not_found());
        println!("  {id}: {}", if gone { "removed" } else { "still exists" });
    }
    Ok(())
}

fn sample_contacts() -> [ContactBody; 3] {
    [
        ContactBody {
            name: Some("Nguyễn Thị Minh".to_owned()),
            organization: Some("Harbour Office".to_owned()),
            phones: vec![PhoneBody {
                label: Some("work".to_owned()),
                number: "+84 24 3825 0000".to_owned(),
                ..PhoneBody::default()
            }],
            emails: vec![EmailBody {
                label: Some("work".to_owned()),
                address: "minh@harbour.example".to_owned(),
                ..EmailBody::default()
            }],
            ..ContactBody::default()
        },
        ContactBody {
            name: Some("Ada Byron".to_owned()),
            title: Some("Analyst".to_owned()),
            groups: vec!["friends".to_owned()],
            ..ContactBody::default()
        },
        ContactBody {
            name: Some("Joshua Slocum".to_owned()),
            note: Some("Sails alone".to_owned()),
            ..ContactBody::default()
        },
    ]
}
