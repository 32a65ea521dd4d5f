//! `grapevine dump`: writes the data of a cluster as lines of JSON, for people and other programs.
//!
//! It reads through one node, page by page, like any client. Writes during the dump may or may not
//! be in it. Use `backup` to restore a node; use a dump to inspect data, to move it to other
//! programs, or to archive it in a simple format.

pub(crate) mod lines;
pub(crate) mod load;

use std::{
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use grapevine_api::MAX_MEMBERS_PER_WRITE;
use grapevine_client::{Client, List};
use grapevine_model::{Collection, rfc3339};
use grapevine_util::clock::{SystemClock, WallClock as _};
use indicatif::ProgressBar;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    dump::lines::{Counts, DUMP_VERSION, Kind},
    skip_damaged::SkipDamaged,
};
use crate::{
    nodes::OneNode,
    terminal::{Destination, Summary, escape_lines, progress},
};

/// Once the members of a set in one line have this size, the next line begins.
const MEMBERS_BYTES_PER_LINE: usize = 1_024 * 1_024;

/// Write contacts, counters, key-values, maps, sets, topics and schemas as lines of JSON
///
/// The first line has the version of the format, the last line has the number of items. Contacts
/// have their photos and all properties of their cards. Lines of metadata keep external counts,
/// bindings to leases and idempotency keys. A dump does not contain access tokens, deleted items,
/// history or conflicts. To copy a node completely, use `backup`. To read a dump, use `load`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine dump -o everything.jsonl\n  grapevine dump --node https://ship:7801 | jq .contact.name"
)]
pub(crate) struct Dump {
    #[command(flatten)]
    node: OneNode,
    /// File to write [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    skip_damaged: SkipDamaged,
    #[command(flatten)]
    summary: Summary,
}

impl Dump {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.skip_damaged.apply(self.node.client()?);
        let mut destination =
            Destination::create(self.output.as_deref().unwrap_or(Path::new("-")))?;
        let counts = write(&client, &destination).await?;
        destination.finish()?;
        if self.output.is_some() {
            self.summary.print_beside(&destination, &counts.to_json())?;
        }
        Ok(())
    }
}

async fn write(client: &Client, destination: &Destination) -> anyhow::Result<Counts> {
    let bar = progress::counting("dumping");
    bar.enable_steady_tick(Duration::from_millis(200));
    let mut dumper = Dumper {
        client,
        destination,
        out: BufWriter::new(destination.file()),
        counts: Counts::default(),
        bar,
    };
    let status = client.cluster().status().await?;
    let at = grapevine_crdt::raw::Timestamp::from_unix_ms(SystemClock.unix_ms());
    dumper.line(&json!({
        "grapevine_dump": DUMP_VERSION,
        "id": Uuid::now_v7().to_string(),
        "cluster": status.node.cluster,
        "node": status.node.name,
        "replica": status.node.replica,
        "at": rfc3339(at),
    }))?;
    let raw_data = client.raw_data();
    // A loaded contact finds its groups by their names, so they come first.
    dumper.contact_metadata(is_group).await?;
    dumper.all(Kind::Contact, raw_data.contacts()).await?;
    dumper.contact_metadata(|item| !is_group(item)).await?;
    // A count during the dump must not be in the metadata alone, or its retry would be lost.
    dumper
        .metadata(&[Collection::IdempotencyKeys, Collection::Counters])
        .await?;
    let mut counters = client.counters().list("");
    while let Some(counter) = counters.next().await? {
        dumper.item(Kind::Counter, counter.to_json())?;
    }
    dumper.all(Kind::KeyValue, raw_data.key_values()).await?;
    dumper.all(Kind::Map, raw_data.maps()).await?;
    dumper.sets().await?;
    dumper.topics().await?;
    dumper
        .metadata(&[
            Collection::Fences,
            Collection::Kv,
            Collection::Maps,
            Collection::Topics,
        ])
        .await?;
    let mut schemas = client.schemas().list();
    while let Some(entry) = schemas.next().await? {
        // As text, a schema keeps the order of its properties.
        dumper.item(
            Kind::Schema,
            json!({ "prefix": entry.prefix, "text": entry.schema.get() }),
        )?;
    }
    let end = json!({ "end": dumper.counts.to_json() });
    dumper.line(&end)?;
    dumper
        .out
        .flush()
        .map_err(|error| destination.error(error))?;
    dumper.bar.finish_and_clear();
    Ok(dumper.counts)
}

/// Returns true for the metadata of a group, or of the address book itself.
fn is_group(metadata: &Value) -> bool {
    metadata["data"]["attributes"]["kind"].is_string()
}

struct Dumper<'a> {
    client: &'a Client,
    destination: &'a Destination,
    out: BufWriter<&'a File>,
    counts: Counts,
    bar: ProgressBar,
}

impl Dumper<'_> {
    async fn all(&mut self, kind: Kind, mut list: List<Value>) -> anyhow::Result<()> {
        while let Some(item) = list.next().await? {
            self.item(kind, item)?;
        }
        Ok(())
    }

    async fn metadata(&mut self, collections: &[Collection]) -> anyhow::Result<()> {
        for collection in collections {
            self.all(
                Kind::Metadata,
                self.client.raw_data().metadata(collection.name()),
            )
            .await?;
        }
        Ok(())
    }

    async fn contact_metadata(&mut self, includes: fn(&Value) -> bool) -> anyhow::Result<()> {
        let mut items = self.client.raw_data().metadata(Collection::Contacts.name());
        while let Some(item) = items.next().await? {
            if includes(&item) {
                self.item(Kind::Metadata, item)?;
            }
        }
        Ok(())
    }

    async fn topics(&mut self) -> anyhow::Result<()> {
        let raw_data = self.client.raw_data();
        let mut topics = raw_data.topics();
        while let Some(mut topic) = topics.next().await? {
            let name = topic["key"].as_str().unwrap_or_default().to_owned();
            let messages = topic
                .as_object_mut()
                .and_then(|topic| topic.remove("messages"));
            self.item(Kind::Topic, topic)?;
            if let Some(Value::Array(messages)) = messages {
                for message in messages {
                    self.item(Kind::Message, message)?;
                }
            } else {
                self.all(Kind::Message, raw_data.messages(&name)).await?;
            }
        }
        Ok(())
    }

    /// Writes each set in lines of as many members as fit in a request.
    async fn sets(&mut self) -> anyhow::Result<()> {
        let mut sets = self.client.raw_data().sets();
        while let Some(set) = sets.next().await? {
            let line = |members: Vec<Value>| {
                let mut line = json!({ "key": set.key, "members": members });
                if let Some(expires_at) = &set.expires_at {
                    line["expires_at"] = json!(expires_at);
                }
                line
            };
            // The members of a small set fit in one line.
            let mut some = Vec::new();
            if let Some(members) = set.members {
                some = members;
            } else {
                let mut members = self.client.sets().members(&set.key);
                let mut bytes = 0;
                while let Some(member) = members.next().await? {
                    bytes += member.to_string().len();
                    some.push(member);
                    if some.len() == MAX_MEMBERS_PER_WRITE || bytes >= MEMBERS_BYTES_PER_LINE {
                        self.item(Kind::Set, line(std::mem::take(&mut some)))?;
                        bytes = 0;
                    }
                }
            }
            if !some.is_empty() {
                self.item(Kind::Set, line(some))?;
            }
        }
        Ok(())
    }

    fn item(&mut self, kind: Kind, item: Value) -> anyhow::Result<()> {
        self.counts.add(kind);
        self.bar.inc(1);
        self.line(&Value::from_iter([(kind.field(), item)]))
    }

    fn line(&mut self, line: &Value) -> anyhow::Result<()> {
        writeln!(self.out, "{}", escape_lines(&line.to_string()))
            .map_err(|error| self.destination.error(error))
    }
}
