//! Writes many items of a dump in a few requests.
//!
//! It reports no errors. The cause of one may be another item, or the size of the request. So the
//! loader sends each item that has failed here again, alone.

use grapevine_client::{Client, EditBody, WriteResult};
use grapevine_model::map::escape_fields;
use serde_json::{Value, json};

use super::writes::{Overview, Write, metadata, unchecked_map};
use crate::backup::dump::lines::Item;

/// A larger item is faster in a request of its own, which needs no JSON around its value.
const MAX_ITEM_BYTES: usize = 64 * 1_024;

/// Returns for each item whether it is loaded.
pub(super) async fn write(
    client: &Client,
    items: &[Item],
    overview: &Overview,
    is_admin: bool,
) -> Vec<bool> {
    let mut requests = Requests::default();
    let mut are_done = Vec::with_capacity(items.len());
    for (index, item) in items.iter().enumerate() {
        let write = (item.bytes <= MAX_ITEM_BYTES).then(|| Write::read(item, overview));
        are_done.push(match write {
            Some(Ok(Some((write, ttl_s)))) => {
                requests.add(index, item.name(), write, ttl_s, is_admin)
            }
            Some(Ok(None)) => true,
            Some(Err(_)) | None => false,
        });
    }
    // The lifetime of a counter follows its count, and a card follows its contact.
    let merge = async |edits: &[EditBody]| {
        let results = client.merge(edits).await.unwrap_or_default();
        results.iter().map(|result| !result.is_refused()).collect()
    };
    send(requests.edits, &mut are_done, merge).await;
    let batch = async |writes: &[Value]| {
        let results = client.batch_minimal(writes).await.unwrap_or_default();
        results.iter().map(WriteResult::is_done).collect()
    };
    send(requests.writes, &mut are_done, batch).await;
    let load = async |items: &[Value]| {
        let results = client.raw_data().load_metadata(items).await;
        results.iter().flatten().map(Result::is_ok).collect()
    };
    send(requests.metadata, &mut are_done, load).await;
    are_done
}

/// Sends the parts of the items that have not failed yet. `request` returns whether each part is
/// stored, or nothing if the whole request has failed.
async fn send<T>(
    parts: Vec<(usize, T)>,
    are_done: &mut [bool],
    request: impl AsyncFnOnce(&[T]) -> Vec<bool>,
) {
    let parts = parts.into_iter().filter(|(index, _)| are_done[*index]);
    let (indexes, parts): (Vec<_>, Vec<_>) = parts.unzip();
    if parts.is_empty() {
        return;
    }
    let mut are_stored = request(&parts).await.into_iter();
    for index in indexes {
        are_done[index] &= are_stored.next() == Some(true);
    }
}

/// The parts of three requests, each with the index of its item.
#[derive(Default)]
struct Requests {
    edits: Vec<(usize, EditBody)>,
    writes: Vec<(usize, Value)>,
    metadata: Vec<(usize, Value)>,
}

impl Requests {
    /// Returns false if the item needs requests of its own.
    fn add(
        &mut self,
        index: usize,
        key: &str,
        write: Write<'_>,
        ttl_s: Option<u64>,
        is_admin: bool,
    ) -> bool {
        let mut add_write = |collection: &str, op: &str, mut write: Value| {
            write["collection"] = collection.into();
            write["op"] = op.into();
            write["key"] = key.into();
            if let Some(ttl_s) = ttl_s {
                write["ttl"] = ttl_s.into();
            }
            self.writes.push((index, write));
        };
        let mut add_metadata = |item| self.metadata.push((index, item));
        match write {
            Write::Contact { fields, card } if is_admin || card.is_none() => {
                add_write("contacts", "put", Value::from_iter([("contact", fields)]));
                if let Some(card) = card {
                    add_metadata(metadata("contacts", key, "card", card));
                }
            }
            Write::Counter(edits) => {
                self.edits
                    .extend(edits.into_iter().map(|edit| (index, edit)));
                if ttl_s.is_some() {
                    add_write("counters", "patch", json!({}));
                }
            }
            Write::KeyValue {
                content_type,
                encoding,
                value,
            } => {
                add_write(
                    "kv",
                    "put",
                    json!({ "content_type": content_type, encoding: value }),
                );
            }
            Write::Map(fields) => {
                let fields = escape_fields(fields.clone());
                if is_admin {
                    add_metadata(unchecked_map(key, fields, ttl_s));
                } else {
                    add_write("maps", "put", Value::from_iter([("fields", fields)]));
                }
            }
            Write::Set(members) => {
                add_write("sets", "patch", json!({ "patch": { "add": members } }));
            }
            Write::Topic {
                retain_count,
                retain_seconds,
            } if is_admin => {
                let data =
                    json!({ "retain_count": retain_count, "retain_seconds": retain_seconds });
                add_metadata(metadata("topics", key, "retention", data));
            }
            Write::Metadata(item) if is_admin => add_metadata(item),
            Write::Contact { .. }
            | Write::Topic { .. }
            | Write::Post { .. }
            | Write::Metadata(_)
            | Write::Schema(_) => return false,
        }
        true
    }
}
