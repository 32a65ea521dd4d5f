//! Two sites edit the same address book while they are disconnected, and then merge.
//!
//! The example uses Grapevine as a library: it starts the nodes in this process and writes to their
//! stores directly.
//!
//! `cargo run --example offline_merge`

use std::{
    collections::BTreeMap,
    error::Error,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use grapevine_config::NodeConfig;
use grapevine_contacts::{
    CardFile, Contact, ContactDraft, WriteStamp, edits, read_contact, vcard::edit,
};
use grapevine_crdt::raw::PnCounterView;
use grapevine_model::{Collection, Direction, EntityId};
use grapevine_node::Node;
use grapevine_store::{Edit, Listing, WriteMode};
use serde_json::json;

type Failure = Box<dyn Error + Send + Sync>;

/// A small address book.
const CARDS: &[u8] = include_bytes!("contacts.vcf");

/// The timeout for the nodes to converge.
const AGREEMENT_DEADLINE: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path();

    println!("Two connected sites: the shore imports an address book, and the ship receives it");
    let shore = start("shore", directory, vec![]).await?;
    let ship = start("ship", directory, vec![shore.peer_addr().to_string()]).await?;
    import(&shore).await?;
    count(&shore, Direction::Increment, 100).await?;
    let nodes = [shore, ship];
    converge(&nodes).await?;
    let known = book(&nodes[1])?;
    println!("  {} contacts on the ship", known.len());

    println!("The sites are disconnected: each node runs alone");
    for node in nodes {
        node.shutdown().await;
    }
    let shore = start("shore", directory, vec![]).await?;
    let ship = start("ship", directory, vec![]).await?;
    let mut ids = known.keys();
    let [first, second, third] = [ids.next(), ids.next(), ids.next()]
        .map(|id| id.expect("the address book has more than three contacts"));
    edit(&shore, first, json!({ "title": "Harbour master" })).await?;
    edit(&ship, first, json!({ "note": "Met in the lagoon" })).await?;
    edit(&shore, second, json!({ "organization": "Shore Ltd" })).await?;
    edit(&ship, second, json!({ "organization": "Ship Ltd" })).await?;
    remove(&shore, third).await?;
    edit(&ship, third, json!({ "note": "Owes us a rope" })).await?;
    count(&shore, Direction::Increment, 10).await?;
    count(&ship, Direction::Decrement, 25).await?;
    println!("  shore: sets a title and an organization, removes a contact, counts up 10");
    println!("  ship: sets a note and an organization, edits the removed contact, counts down 25");

    println!("The sites are connected again, through a third node");
    let seeds = [&shore, &ship].map(|node| node.peer_addr().to_string());
    let harbour = start("harbour", directory, seeds.to_vec()).await?;
    let nodes = [harbour, shore, ship];
    converge(&nodes).await?;

    let merged = book(&nodes[0])?;
    println!("  {}", show(&merged[first]));
    println!("  {}", show(&merged[second]));
    println!("  {}", show(&merged[third]));
    println!("  the counter is {}", counter(&nodes[0])?);
    let responses = nodes
        .iter()
        .map(response_bytes)
        .collect::<Result<Vec<_>, _>>()?;
    if responses.iter().any(|bytes| *bytes != responses[0]) {
        return Err("the nodes have different data".into());
    }
    println!("All nodes have the same {} bytes", responses[0].len());
    for node in nodes {
        node.shutdown().await;
    }
    Ok(())
}

async fn start(name: &str, directory: &Path, seeds: Vec<String>) -> Result<Node, Failure> {
    let free = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = NodeConfig::new(name, directory.join(name), free, free);
    config.seeds = seeds;
    Ok(Node::start(config).await?)
}

/// Imports the address book.
async fn import(node: &Node) -> Result<(), Failure> {
    for card in CardFile::read(CARDS, None, 1_000)?.cards {
        let card = card.map_err(|rejected| rejected.problem)?;
        let id = EntityId::new(Collection::Contacts, card.identity.id.clone())?;
        node.store()
            .write(WriteMode::Queued, id, move |edit| {
                edit::import_alone(edit.entity, &card, stamp(&edit))
            })
            .await?;
    }
    Ok(())
}

/// Changes some fields of a contact.
async fn edit(node: &Node, id: &str, patch: serde_json::Value) -> Result<(), Failure> {
    let key = id.to_owned();
    node.store()
        .write(
            WriteMode::Queued,
            EntityId::new(Collection::Contacts, id)?,
            move |edit| {
                let current = read_contact(&key, edit.entity).ok_or("there is no such contact")?;
                let draft =
                    ContactDraft::patched(&current, &patch).map_err(|error| error.to_string())?;
                Ok::<_, String>(edits::put(edit.entity, &draft, stamp(&edit)))
            },
        )
        .await?;
    Ok(())
}

async fn remove(node: &Node, id: &str) -> Result<(), Failure> {
    let id = EntityId::new(Collection::Contacts, id)?;
    node.store()
        .write(WriteMode::Queued, id, |edit| {
            Ok::<_, String>((edits::delete(edit.entity, stamp(&edit)), ()))
        })
        .await?;
    Ok(())
}

async fn count(node: &Node, direction: Direction, by: u64) -> Result<(), Failure> {
    let id = EntityId::new(Collection::Counters, "cargo")?;
    node.store()
        .write(WriteMode::Queued, id, move |edit| {
            PnCounterView::new(edit.entity, edit.time.unix_ms())
                .add(direction.signed(by), None, edit.dot, edit.time)
                .map(|cells| (cells, ()))
        })
        .await?;
    Ok(())
}

fn stamp<'a>(edit: &Edit<'a>) -> WriteStamp<'a> {
    WriteStamp {
        dot: edit.dot,
        time: edit.time,
        collected: Some(&edit.frontier.vector),
        region: None,
    }
}

/// Returns all visible contacts by id.
fn book(node: &Node) -> Result<BTreeMap<String, Contact>, Failure> {
    let mut book = BTreeMap::new();
    let listing = Listing {
        collection: Collection::Contacts,
        prefix: "",
        after: None,
    };
    node.store().snapshot().list(&listing, &mut |id, entity| {
        if let Some(contact) = read_contact(id.key(), &entity) {
            book.insert(id.key().to_owned(), contact);
        }
        std::ops::ControlFlow::Continue(())
    })?;
    Ok(book)
}

fn counter(node: &Node) -> Result<i128, Failure> {
    let id = EntityId::new(Collection::Counters, "cargo")?;
    let entity = node.store().snapshot().entity(&id)?.unwrap_or_default();
    Ok(PnCounterView::new(&entity, node.service().local.now_ms()).value())
}

/// Returns all data of a node as bytes.
fn response_bytes(node: &Node) -> Result<Vec<u8>, Failure> {
    Ok(serde_json::to_vec(&(book(node)?, counter(node)?))?)
}

/// Waits until the nodes have the same data, which means equal root digests.
async fn converge(nodes: &[Node]) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        let roots: Vec<_> = nodes
            .iter()
            .map(|node| node.store().snapshot().state().root())
            .collect();
        if roots.iter().all(|root| *root == roots[0]) {
            println!("  converged after {:?}", start.elapsed());
            return Ok(());
        }
        if start.elapsed() > AGREEMENT_DEADLINE {
            return Err("the nodes did not converge in time".into());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn show(contact: &Contact) -> String {
    let text = |field: &Option<String>| field.clone().unwrap_or_else(|| "-".to_owned());
    format!(
        "{}: title {}, organization {}, note {}{}{}",
        contact.name,
        text(&contact.title),
        text(&contact.organization),
        text(&contact.note),
        if contact.revived {
            ", restored by an edit"
        } else {
            ""
        },
        if contact.conflicts > 0 {
            ", has a conflict"
        } else {
            ""
        },
    )
}
