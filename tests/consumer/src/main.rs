//! Uses each public crate without any inner one.

use grapevine::Node;
use grapevine_client::{ClientOptions, Record};
use grapevine_crdt::{Document, OrSet, Replica};

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Note {
    tags: Document<OrSet<String>>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut tags = Document::<OrSet<String>>::new();
    let mut other = tags.clone();
    let mut me = Replica::new(|| 1);
    tags.edit(&mut me, |tags, writer| tags.insert(writer, "work".into()));
    other.edit(&mut me, |tags, writer| tags.insert(writer, "urgent".into()));
    tags.merge(&other.delta(tags.version()));
    assert!(tags.iter().eq(["urgent", "work"]));

    let builder = Node::builder("app").temporary();
    let node = builder.http("127.0.0.1:0".parse()?).start().await?;
    let note = Note { tags };
    node.table("notes/").put("first", &note).await?;

    let address = node.http_addr().ok_or("no address")?.to_string();
    let client = ClientOptions::default().node(&address)?.connect()?;
    let stored = client.table("notes/").get("first").await?;
    assert_eq!(stored, Some(Record::Whole(note)));
    println!("consumer: the three crates work outside the workspace");
    Ok(())
}
