//! Reads the write that a line of a dump asks for.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use grapevine_api::MessageBody;
use grapevine_client::{ClientError, EditBody, Fields, ProblemKind, edit_group};
use grapevine_model::{FAMILY_SEPARATOR, MessageId, read_instant, short_hash};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Number, Value, json};
use uuid::Uuid;

use crate::backup::dump::lines::{Head, Item, Kind};

/// The facts from other lines of a dump that the write of an item needs.
#[derive(Default)]
pub(super) struct Overview {
    pub(super) head: Head,
    /// The part of each counter that its external counts add.
    tally_sums: BTreeMap<String, i128>,
    /// The keys that are bound to leases.
    bound_keys: BTreeSet<String>,
}

impl Overview {
    pub(super) fn add_metadata(&mut self, item: &Item) {
        let key = item.name().to_owned();
        let data = &item.json["data"];
        if let Some(tallies) = data["counter"]["tallies"].as_array() {
            let counted = tallies.iter().filter_map(|tally| tally["counted"].as_u64());
            self.tally_sums.insert(key, counted.map(i128::from).sum());
        } else if data["binding"].is_object() {
            self.bound_keys.insert(key);
        }
    }

    /// Returns true if a write has failed because `key` is bound already, as after an earlier load.
    /// It keeps the value of its holder.
    pub(super) fn is_loaded_binding(&self, key: &str, error: &anyhow::Error) -> bool {
        let problem = error.downcast_ref().and_then(ClientError::problem);
        problem.is_some_and(|problem| problem.kind == Some(ProblemKind::LeaseNotHeld))
            && self.bound_keys.contains(key)
    }
}

/// The content of an item. Each write is safe to repeat.
pub(super) enum Write<'a> {
    Contact {
        fields: Value,
        card: Option<Value>,
    },
    /// Nodes recognize the id of an offline edit for longer than the key of a request.
    Counter(Vec<EditBody>),
    KeyValue {
        content_type: &'a str,
        /// `text` or `base64`.
        encoding: &'static str,
        value: &'a str,
    },
    Map(&'a Fields),
    Set(&'a [Value]),
    Topic {
        retain_count: &'a Value,
        retain_seconds: &'a Value,
    },
    /// A message from another program. It gets a new id.
    Post {
        topic: &'a str,
        message: MessageBody,
    },
    /// A line of metadata, or a message that keeps its id.
    Metadata(Value),
    Schema(&'a str),
}

impl<'a> Write<'a> {
    /// Returns the write with its lifetime in seconds; `None` if the item has expired.
    pub(super) fn read(
        item: &'a Item,
        overview: &Overview,
    ) -> anyhow::Result<Option<(Self, Option<u64>)>> {
        let json = &item.json;
        let text = |field: &str| {
            let text = json[field].as_str();
            text.with_context(|| format!("the field {field} is missing"))
        };
        let write = match item.kind {
            Kind::Contact => contact(item),
            Kind::Counter => Self::Counter(counts(item, overview)?),
            Kind::KeyValue => {
                let encoding = if json["base64"].is_string() {
                    "base64"
                } else {
                    "text"
                };
                Self::KeyValue {
                    value: text(encoding)?,
                    content_type: text("content_type")?,
                    encoding,
                }
            }
            Kind::Map => Self::Map(
                json["fields"]
                    .as_object()
                    .context("the fields are missing")?,
            ),
            Kind::Set => Self::Set(
                json["members"]
                    .as_array()
                    .context("the members are missing")?,
            ),
            Kind::Topic => Self::Topic {
                retain_count: &json["retain_count"],
                retain_seconds: &json["retain_seconds"],
            },
            Kind::Message => {
                let topic = text("topic")?;
                let mut message = MessageBody::new(text("author")?, text("body")?);
                // Only an encoded body can be empty.
                let if_empty = message.body.is_empty().then_some("base64");
                message.encoding = json["encoding"].as_str().or(if_empty).map(str::to_owned);
                message.channel = json["channel"].as_str().map(str::to_owned);
                if gets_new_id(item) {
                    Self::Post { topic, message }
                } else {
                    let key = format!("{topic}{FAMILY_SEPARATOR}{}", item.name());
                    Self::Metadata(metadata("topics", &key, "message", json!(message)))
                }
            }
            Kind::Metadata => Self::Metadata(json.clone()),
            Kind::Schema => Self::Schema(text("text")?),
        };
        let can_expire = matches!(
            item.kind,
            Kind::Counter | Kind::KeyValue | Kind::Map | Kind::Set
        );
        let lifetime = if can_expire {
            lifetime_s(json)?
        } else {
            Some(None)
        };
        Ok(lifetime.map(|ttl_s| (write, ttl_s)))
    }
}

/// Returns true for a message from another program.
pub(super) fn gets_new_id(item: &Item) -> bool {
    item.kind == Kind::Message && MessageId::parse(item.name()).is_none()
}

/// Returns an item for the route of metadata. `name` says what `data` is.
pub(super) fn metadata(collection: &str, key: &str, name: &str, data: Value) -> Value {
    let mut item = json!({ "collection": collection, "key": key });
    item["data"][name] = data;
    item
}

/// Returns the item that stores a map without its schemas and stamps. `fields` are escaped.
pub(super) fn unchecked_map(key: &str, fields: Fields, ttl_s: Option<u64>) -> Value {
    let data = Value::from_iter([("fields", Value::from(fields)), ("ttl_s", ttl_s.into())]);
    metadata("maps", key, "map", data)
}

fn contact(item: &Item) -> Write<'_> {
    let mut fields = item.json.clone();
    let card = fields
        .as_object_mut()
        .and_then(|fields| fields.remove("card"));
    // An edit that had not seen a purge brings its contact back without a name.
    if fields["name"] == "" {
        fields["name"] = item.name().into();
    }
    Write::Contact { fields, card }
}

/// Returns the edits that add the value of a counter, without the part that its metadata adds.
fn counts(item: &Item, overview: &Overview) -> anyhow::Result<Vec<EditBody>> {
    let name = item.name();
    let value = match &item.json["value"] {
        Value::String(digits) => digits.parse().ok(),
        other => other.as_number().and_then(Number::as_i128),
    };
    let value = value.context("value must be a whole number")?;
    let key = format!("load/{}", overview.head.id);
    match value.saturating_sub(overview.tally_sums.get(name).copied().unwrap_or(0)) {
        // Only a count makes a counter exist.
        0 => {
            let mut edits = count_once(name, -1, &format!("{key}/down"))?;
            edits.extend(count_once(name, 1, &format!("{key}/up"))?);
            Ok(edits)
        }
        amount => count_once(name, amount, &key),
    }
}

/// Returns the edits that add `amount`, once for each `key`.
fn count_once(name: &str, amount: i128, key: &str) -> anyhow::Result<Vec<EditBody>> {
    u64::try_from(amount.unsigned_abs()).context("value must be within ±(2^64 - 1)")?;
    // An integer in JSON is at least -2^63, so a lower amount needs two counts.
    let first = amount.max(i64::MIN.into());
    let counts = [(0, first), (1, amount - first)]
        .into_iter()
        .filter(|(_, by)| *by != 0);
    Ok(edit_group(counts.map(|(part, by)| {
        let id = Uuid::from_u128(short_hash(key.as_bytes()) ^ part);
        json!({ "id": id, "collection": "counters", "key": name, "op": "increment", "by": by })
    }))?)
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
