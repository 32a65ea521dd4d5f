//! `grapevine load`: imports a dump into a cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::BufReader,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clap::Args;
use grapevine_api::MessageBody;
use grapevine_client::{Client, ClientError, Condition, ProblemKind, Ttl, edit_group};
use grapevine_model::map::{FieldValue, escape_fields};
use grapevine_model::{FAMILY_SEPARATOR, MessageId, read_instant, short_hash};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Map, Number, Value, json, value::RawValue};
use tokio::{
    sync::mpsc,
    task::{JoinSet, spawn_blocking},
};
use uuid::Uuid;

use super::lines::{Counts, Head, Kind, read};
use crate::{
    nodes::OneNode,
    terminal::{Summary, counted, input::Input, printable, progress},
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
/// settings replace those with the same id. Messages keep their ids and times.
/// Counters are incremented, not set, so the cluster that a dump came from refuses it. It
/// is safe to load the same dump again within 30 days: counts and messages are added only once.
/// Messages, schemas and metadata need the role `admin`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  grapevine load everything.jsonl --node https://home:7801")]
pub(crate) struct Load {
    #[command(flatten)]
    node: OneNode,
    /// Dump to import; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    summary: Summary,
}

impl Load {
    /// Runs the command. Prints refused items and returns an error if there are any.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.node.client()?;
        let file = Input::new(&self.file, |stream| {
            read(BufReader::new(stream), &mut |_, _| Ok(())).map(drop)
        })
        .await?;
        let (overview, counts) = checked(&file).await?;
        if let Some(replica) = &overview.head.replica
            && client.cluster().knows_replica(replica).await?
        {
            bail!(
                "nothing was loaded, because this dump is from the same cluster: counters would \
                 double, and newer edits would be replaced; to get lost data back, use `grapevine \
                 recover` with a backup"
            );
        }
        let bar = progress::items("loading", counts.all());
        let (lines, mut items) = mpsc::channel(LINES_AHEAD);
        let reading = spawn_blocking(move || {
            let mut take = |kind, item| Ok(lines.blocking_send((kind, item))?);
            read(file.open()?, &mut take)
        });
        let mut loader = Loader {
            client,
            overview: Arc::new(overview),
            kind: Kind::Contact,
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

/// The facts from other lines of a dump that the write of an item needs.
#[derive(Default)]
struct Overview {
    head: Head,
    /// The part of each counter that its external counts add.
    tally_sums: BTreeMap<String, i128>,
    /// The keys that are bound to leases.
    bound_keys: BTreeSet<String>,
}

impl Overview {
    fn add_metadata(&mut self, item: &Value) {
        let key = name(Kind::Metadata, item).to_owned();
        if let Some(tallies) = item["data"]["counter"]["tallies"].as_array() {
            let counted = tallies.iter().filter_map(|tally| tally["counted"].as_u64());
            self.tally_sums.insert(key, counted.map(i128::from).sum());
        } else if item["data"]["binding"].is_object() {
            self.bound_keys.insert(key);
        }
    }

    /// Returns true if a write has failed because `key` is bound already, as after an earlier load.
    /// It keeps the value of its holder.
    fn is_loaded_binding(&self, key: &str, error: &anyhow::Error) -> bool {
        let problem = error.downcast_ref().and_then(ClientError::problem);
        problem.is_some_and(|problem| problem.kind == Some(ProblemKind::LeaseNotHeld))
            && self.bound_keys.contains(key)
    }
}

async fn checked(file: &Input) -> anyhow::Result<(Overview, Counts)> {
    let reader = file.open()?;
    let name = file.name.clone();
    let check = move || {
        let mut overview = Overview::default();
        let mut take = |kind, item| {
            if kind == Kind::Metadata {
                overview.add_metadata(&item);
            }
            Ok(())
        };
        let (head, counts) =
            read(reader, &mut take).with_context(|| format!("{name} is not a valid dump"))?;
        Ok((Overview { head, ..overview }, counts))
    };
    spawn_blocking(check).await?
}

/// Writes items with a limited number of concurrent writes.
struct Loader {
    client: Client,
    overview: Arc<Overview>,
    /// The kind of the running writes.
    kind: Kind,
    writes: JoinSet<(String, anyhow::Result<()>)>,
    refused: Vec<String>,
}

impl Loader {
    /// Starts to write an item when fewer than the limit are running. Metadata depends on the items
    /// before it, and messages are posted one after another.
    async fn take(&mut self, kind: Kind, item: Value) -> anyhow::Result<()> {
        if kind == Kind::Message || kind != self.kind {
            self.kind = kind;
            self.wait_for_writes(0).await?;
        }
        self.wait_for_writes(MAX_CONCURRENT_WRITES - 1).await?;
        let client = self.client.clone();
        let overview = Arc::clone(&self.overview);
        self.writes.spawn(async move {
            let written = match write(&client, kind, &item, &overview).await {
                Err(error) if overview.is_loaded_binding(name(kind, &item), &error) => Ok(()),
                written => written,
            };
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
        Kind::Schema => "prefix",
        // Dumps before version 3 have these names.
        Kind::Counter if item["key"].is_null() => "name",
        Kind::Topic if item["key"].is_null() => "topic",
        Kind::Counter | Kind::KeyValue | Kind::Map | Kind::Set | Kind::Topic | Kind::Metadata => {
            "key"
        }
    };
    item[field].as_str().unwrap_or("?")
}

async fn write(
    client: &Client,
    kind: Kind,
    item: &Value,
    overview: &Overview,
) -> anyhow::Result<()> {
    let raw_data = client.raw_data();
    let name = name(kind, item);
    let text = |field: &str| {
        let text = item[field].as_str();
        text.with_context(|| format!("the field {field} is missing"))
    };
    match kind {
        Kind::Contact => put_contact(client, name, item.clone()).await?,
        Kind::Counter => add_to_counter(client, name, item, overview).await?,
        Kind::Schema => {
            let schema: &RawValue = serde_json::from_str(text("text")?)?;
            client.schemas().put(name, &schema).await?;
        }
        Kind::Metadata => raw_data.load_metadata(item).await?,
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
            let count = &item["retain_count"];
            let seconds = &item["retain_seconds"];
            raw_data.put_topic(name, count, seconds).await?;
        }
        Kind::Message => {
            let mut message = MessageBody::new(text("author")?, text("body")?);
            // Only an encoded body can be empty.
            let if_empty = message.body.is_empty().then_some("base64");
            message.encoding = item["encoding"].as_str().or(if_empty).map(str::to_owned);
            message.channel = item["channel"].as_str().map(str::to_owned);
            put_message(client, text("topic")?, name, &message).await?;
        }
    }
    Ok(())
}

/// Adds the value of a counter, without the part that its metadata adds.
async fn add_to_counter(
    client: &Client,
    name: &str,
    item: &Value,
    overview: &Overview,
) -> anyhow::Result<()> {
    let value = match &item["value"] {
        Value::String(digits) => digits.parse().ok(),
        other => other.as_number().and_then(Number::as_i128),
    };
    let value = value.context("value must be a whole number")?;
    let Some(ttl_s) = lifetime_s(item)? else {
        return Ok(());
    };
    let key = format!("load/{}", overview.head.id);
    match value.saturating_sub(overview.tally_sums.get(name).copied().unwrap_or(0)) {
        // Only a count makes a counter exist.
        0 => {
            count_once(client, name, -1, &format!("{key}/down")).await?;
            count_once(client, name, 1, &format!("{key}/up")).await?;
        }
        amount => count_once(client, name, amount, &key).await?,
    }
    if ttl_s.is_some() {
        let ttl = ttl_s.map(Duration::from_secs).map_or(Ttl::None, Ttl::from);
        match client.counters().expire(name, ttl).await {
            // It was deleted after an earlier load.
            Err(ClientError::Problem(problem)) if problem.kind == Some(ProblemKind::NotFound) => {}
            result => drop(result?),
        }
    }
    Ok(())
}

/// Counts with an offline edit. Nodes recognize its `key` for longer than that of a request.
async fn count_once(client: &Client, name: &str, amount: i128, key: &str) -> anyhow::Result<()> {
    u64::try_from(amount.unsigned_abs()).context("value must be within ±(2^64 - 1)")?;
    // An integer in JSON is at least -2^63, so a lower amount needs two counts.
    let first = amount.max(i64::MIN.into());
    let counts = [(0, first), (1, amount - first)]
        .into_iter()
        .filter(|(_, by)| *by != 0);
    let edits = edit_group(counts.map(|(part, by)| {
        let id = Uuid::from_u128(short_hash(key.as_bytes()) ^ part);
        json!({ "id": id, "collection": "counters", "key": name, "op": "increment", "by": by })
    }))?;
    for result in client.merge(&edits).await? {
        if result.is_refused() {
            bail!("{}", result.why.unwrap_or(result.status));
        }
    }
    Ok(())
}

/// Stores a message under its id. One from another program gets a new id.
async fn put_message(
    client: &Client,
    topic: &str,
    id: &str,
    message: &MessageBody,
) -> Result<(), ClientError> {
    if MessageId::parse(id).is_none() {
        return client
            .topics()
            .post_message(topic, message, &format!("load/{id}"))
            .await
            .map(drop);
    }
    let key = format!("{topic}{FAMILY_SEPARATOR}{id}");
    let item = json!({ "collection": "topics", "key": key, "data": { "message": message } });
    client.raw_data().load_metadata(&item).await
}

/// Stores the fields of a contact, and then the rest of its card.
async fn put_contact(client: &Client, id: &str, mut contact: Value) -> Result<(), ClientError> {
    let card = contact
        .as_object_mut()
        .and_then(|fields| fields.remove("card"));
    // An edit that had not seen a purge brings its contact back without a name.
    if contact["name"] == "" {
        contact["name"] = id.into();
    }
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
    match put_fields(client, key, &escape_fields(fields.clone()), ttl_s).await {
        Err(error) if error.problem().is_some_and(|problem| problem.status == 413) => {}
        whole => return whole,
    }
    for (index, (name, value)) in fields.iter().enumerate() {
        let field = Map::from_iter([(name.clone(), FieldValue::escape_in_patch(value.clone()))]);
        if index == 0 {
            put_fields(client, key, &field, ttl_s).await?;
        } else if !load_unchecked(client, key, json!({ "fields": field })).await? {
            client.maps().patch(key, &field, &Condition::None).await?;
        }
    }
    Ok(())
}

async fn put_fields(
    client: &Client,
    key: &str,
    fields: &Map<String, Value>,
    ttl_s: Option<u64>,
) -> Result<(), ClientError> {
    let data = json!({ "map": { "fields": fields, "ttl_s": ttl_s } });
    if !load_unchecked(client, key, data).await? {
        client
            .maps()
            .put(key, fields, ttl_s, &Condition::None)
            .await?;
    }
    Ok(())
}

/// Writes to a map without its schemas and stamps. Returns false if the token is no admin's, or if
/// a single field fits only into an ordinary request.
async fn load_unchecked(client: &Client, key: &str, data: Value) -> Result<bool, ClientError> {
    let fields = data.get("map").unwrap_or(&data)["fields"].as_object();
    let is_single = fields.is_some_and(|fields| fields.len() == 1);
    let item = json!({ "collection": "maps", "key": key, "data": data });
    let result = client.raw_data().load_metadata(&item).await;
    let problem = result.as_ref().err().and_then(ClientError::problem);
    match problem.and_then(|problem| problem.kind) {
        Some(ProblemKind::Forbidden) => Ok(false),
        Some(ProblemKind::TooLarge) if is_single => Ok(false),
        _ => result.map(|()| true),
    }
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
