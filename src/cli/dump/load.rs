//! `grapevine load`: imports a dump into a cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clap::Args;
use grapevine_api::MessageBody;
use grapevine_client::{Client, ClientError, Condition};
use grapevine_model::{read_instant, short_hash};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Map, Number, Value, json};
use tokio::{
    sync::mpsc,
    task::{JoinSet, spawn_blocking},
};
use uuid::Uuid;

use super::lines::{Counts, Kind, read};
use crate::{
    nodes::OneNode,
    terminal::{Summary, counted, input, printable, progress},
};

/// Maximum number of concurrent writes.
const MAX_CONCURRENT_WRITES: usize = 32;
/// Maximum number of lines that are read ahead.
const LINES_AHEAD: usize = 256;
/// Maximum number of refused items that are printed.
const MAX_NAMED: usize = 20;

/// Import a dump into a cluster
///
/// The whole file is checked before anything is written. Contacts, key-values, maps and topic
/// settings replace those with the same id. Messages get new ids and times, in their old order.
/// Counters are incremented, not set, so do not load a dump into the cluster that it came from. It
/// is safe to load the same dump again within 30 days: counts and messages are added only once.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine load everything.jsonl --node http://home:7801")]
pub(crate) struct Load {
    #[command(flatten)]
    node: OneNode,
    /// Dump to import
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    summary: Summary,
}

impl Load {
    /// Runs the command. Prints refused items and returns an error if there are any.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.node.client()?;
        let (id, counts) = checked(&self.file).await?;
        let bar = progress::items("loading", counts.all());
        let (lines, mut items) = mpsc::channel(LINES_AHEAD);
        let file = self.file.clone();
        let reading = spawn_blocking(move || {
            let mut take = |kind, item| Ok(lines.blocking_send((kind, item))?);
            read(input::open(&file)?, &mut take)
        });
        let mut loader = Loader {
            client,
            key: format!("load/{id}"),
            writes: JoinSet::new(),
            refused: Vec::new(),
        };
        while let Some((kind, item)) = items.recv().await {
            loader.take(kind, item).await?;
            bar.inc(1);
        }
        reading.await??;
        loader.wait_for_writes(0).await?;
        let refused = loader.refused;
        bar.finish_and_clear();
        self.summary.print(&counts.to_json())?;
        for refused in refused.iter().take(MAX_NAMED) {
            eprintln!("grapevine: {}", printable(refused));
        }
        match refused.len() {
            0 => Ok(()),
            number => bail!(
                "{} refused; the others are loaded",
                counted(number, "item was", "items were")
            ),
        }
    }
}

async fn checked(file: &Path) -> anyhow::Result<(String, Counts)> {
    let file = file.to_owned();
    let check = move || {
        read(input::open(&file)?, &mut |_, _| Ok(()))
            .with_context(|| format!("{} is not a valid dump", file.display()))
    };
    spawn_blocking(check).await?
}

/// Writes items with a limited number of concurrent writes.
struct Loader {
    client: Client,
    /// The idempotency key for counts.
    key: String,
    writes: JoinSet<(String, anyhow::Result<()>)>,
    refused: Vec<String>,
}

impl Loader {
    /// Starts to write an item when fewer than the limit are running. Messages are posted one after
    /// another.
    async fn take(&mut self, kind: Kind, item: Value) -> anyhow::Result<()> {
        if kind == Kind::Message {
            self.wait_for_writes(0).await?;
        }
        self.wait_for_writes(MAX_CONCURRENT_WRITES - 1).await?;
        let (client, key) = (self.client.clone(), self.key.clone());
        self.writes.spawn(async move {
            let written = write(&client, kind, &item, &key).await;
            (format!("{} {}", kind.field(), name(kind, &item)), written)
        });
        while let Some(done) = self.writes.try_join_next() {
            self.record(done?)?;
        }
        Ok(())
    }

    /// Waits until at most `max_running` writes are left.
    async fn wait_for_writes(&mut self, max_running: usize) -> anyhow::Result<()> {
        while self.writes.len() > max_running
            && let Some(done) = self.writes.join_next().await
        {
            self.record(done?)?;
        }
        Ok(())
    }

    /// Records an item that a node refused. Returns an error if no node answered.
    fn record(&mut self, (what, written): (String, anyhow::Result<()>)) -> anyhow::Result<()> {
        let Err(error) = written else {
            return Ok(());
        };
        let refused = match error.downcast_ref::<ClientError>() {
            Some(client) => client.problem().is_some_and(|problem| problem.status < 500),
            None => true,
        };
        if refused {
            self.refused.push(format!("{what}: {error:#}"));
            return Ok(());
        }
        let what = format!("{what} was not loaded; load the dump again to continue");
        Err(error.context(what))
    }
}

/// Returns the id, name or key of an item.
fn name(kind: Kind, item: &Value) -> &str {
    let field = match kind {
        Kind::Contact | Kind::Message => "id",
        Kind::Counter => "name",
        Kind::KeyValue | Kind::Map | Kind::Set => "key",
        Kind::Topic => "topic",
    };
    item[field].as_str().unwrap_or("?")
}

async fn write(client: &Client, kind: Kind, item: &Value, key: &str) -> anyhow::Result<()> {
    let raw_data = client.raw_data();
    let name = name(kind, item);
    let text = |field: &str| {
        let text = item[field].as_str();
        text.with_context(|| format!("the field {field} is missing"))
    };
    match kind {
        Kind::Contact => put_contact(client, name, item.clone()).await?,
        Kind::Counter => add_to_counter(client, name, item, key).await?,
        Kind::KeyValue => {
            let bytes = match item["base64"].as_str() {
                Some(base64) => Bytes::from(STANDARD.decode(base64)?),
                None => Bytes::from(text("text")?.to_owned()),
            };
            let Some(ttl_s) = lifetime_s(item)? else {
                return Ok(());
            };
            let content_type = text("content_type")?;
            raw_data.put_kv(name, content_type, bytes, ttl_s).await?;
        }
        Kind::Map => {
            let fields = item["fields"]
                .as_object()
                .context("the fields are missing")?;
            if let Some(ttl_s) = lifetime_s(item)? {
                put_map(client, name, fields, ttl_s).await?;
            }
        }
        Kind::Set => {
            let members = item["members"]
                .as_array()
                .context("the members are missing")?;
            if let Some(ttl_s) = lifetime_s(item)? {
                client.sets().add_with_ttl(name, members, ttl_s).await?;
            }
        }
        Kind::Topic => {
            let (count, seconds) = (&item["retain_count"], &item["retain_seconds"]);
            if !(count.is_null() && seconds.is_null()) {
                raw_data.put_topic(name, count, seconds).await?;
            }
        }
        Kind::Message => {
            let mut message = MessageBody::new(text("author")?, text("body")?);
            // Only an encoded body can be empty.
            let if_empty = message.body.is_empty().then_some("base64");
            message.encoding = item["encoding"].as_str().or(if_empty).map(str::to_owned);
            message.channel = item["channel"].as_str().map(str::to_owned);
            let (topic, key) = (text("topic")?, format!("load/{name}"));
            client.topics().post_message(topic, &message, &key).await?;
        }
    }
    Ok(())
}

/// Adds the value of a counter as an offline edit. Nodes recognize that for longer than a request.
async fn add_to_counter(
    client: &Client,
    name: &str,
    item: &Value,
    key: &str,
) -> anyhow::Result<()> {
    let value = match &item["value"] {
        Value::String(digits) => digits.parse().ok(),
        other => other.as_number().and_then(Number::as_i128),
    };
    let value = value.context("value must be a whole number")?;
    let by = u64::try_from(value.unsigned_abs()).context("value must be within ±(2^64 - 1)")?;
    let Some(ttl_s) = lifetime_s(item)?.filter(|_| by > 0) else {
        return Ok(());
    };
    let id = Uuid::from_u128(short_hash(key.as_bytes())).to_string();
    let op = if value < 0 { "decrement" } else { "increment" };
    let edit = json!({ "id": id, "collection": "counters", "key": name, "op": op, "by": by });
    let result = client.raw_data().merge_edit(edit).await?;
    if result["status"] != "applied" && result["status"] != "already_there" {
        bail!("{}", result["why"].as_str().unwrap_or("it was not counted"));
    }
    if ttl_s.is_some() {
        client.counters().expire(name, ttl_s).await?;
    }
    Ok(())
}

/// Stores the fields of a contact, and then the rest of its card.
async fn put_contact(client: &Client, id: &str, mut contact: Value) -> Result<(), ClientError> {
    let card = contact.as_object_mut().and_then(|it| it.remove("card"));
    client.raw_data().put_contact(id, &contact).await?;
    match card {
        Some(card) => client.raw_data().put_card_data(id, &card).await,
        None => Ok(()),
    }
}

/// Stores a map. One that is too large for a request is sent field by field.
async fn put_map(
    client: &Client,
    key: &str,
    fields: &Map<String, Value>,
    ttl_s: Option<u64>,
) -> Result<(), ClientError> {
    let (maps, always) = (client.maps(), &Condition::None);
    match maps.put(key, fields, ttl_s, always).await {
        Err(error) if error.problem().is_some_and(|problem| problem.status == 413) => {}
        whole => return whole.map(drop),
    }
    // A path cannot name the field with the empty name, but that one comes first.
    let mut fields = fields.clone().into_iter();
    let first = fields.by_ref().take(1).collect();
    maps.put(key, &first, ttl_s, always).await?;
    // A merge patch would drop the nulls in an object.
    for (name, value) in fields {
        maps.set(key, &name, &value).await?;
    }
    Ok(())
}

/// Returns how many seconds an item has left; `Some(None)` if it does not expire, and `None` if it
/// has expired.
#[allow(clippy::option_option, reason = "the three cases are different")]
fn lifetime_s(item: &Value) -> anyhow::Result<Option<Option<u64>>> {
    let at = &item["expires_at"];
    if at.is_null() {
        return Ok(Some(None));
    }
    let at = read_instant(at).context("expires_at must be a time (RFC 3339)")?;
    let at = u64::try_from(at).unwrap_or(0);
    let left_s = at.saturating_sub(SystemClock.unix_ms()).div_ceil(1_000);
    Ok((left_s > 0).then_some(Some(left_s)))
}
