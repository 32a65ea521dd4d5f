//! Key-values for offline clients: the JSON that they get, and the edits that they send back.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use grapevine_crdt::raw::{Deadline, Entity, FieldKey, OfflineWrite, OrMapView, Timestamp};
use serde_json::{Value, json};

use super::{EncodedValue, KeyValue};
use crate::{
    EditOutcome, EntityVersion, MergeContext, Mutation, OfflineEdit, OfflineOperation, WinningEdit,
    json_size::{MAX_ESCAPED_BYTES, MAX_EXPANSION, json_bytes},
    merged,
    offline_edit::apply_once,
    rfc3339,
};

/// The maximum size of a value that won, in bytes. The response leaves out the bytes of a larger
/// value.
const MAX_WINNER_BYTES: usize = 4_096;

/// An offline edit of a key-value. It stores this encoded value, or deletes the key.
#[derive(Debug)]
struct Operation(Option<Vec<u8>>);

/// Returns the operation that stores `value` without a lifetime, or deletes the key.
#[must_use]
pub fn offline_operation(value: Option<EncodedValue>) -> Arc<dyn OfflineOperation> {
    Arc::new(Operation(value.map(|value| value.bytes)))
}

impl OfflineOperation for Operation {
    fn decide(
        &self,
        edit: &OfflineEdit,
        offline: &OfflineWrite<'_>,
        context: MergeContext<'_>,
    ) -> (Mutation, EditOutcome) {
        let dot = context.dot;
        let bytes = self.0.as_deref();
        let now_ms = context.time.unix_ms();
        apply_once(
            offline,
            FieldKey::Attribute(edit.marker().into()),
            dot,
            || {
                if bytes.is_some()
                    && edit.needs_entity(context)
                    && KeyValue::read(context.entity, now_ms).is_none()
                {
                    return (Vec::new(), EditOutcome::Gone);
                }
                let map = OrMapView::new(context.entity);
                let (mut cells, winner) = edit.write(&map, offline, context, |write| {
                    let winner =
                        write.set_register(bytes.map(|bytes| (bytes.to_vec(), Deadline::Never)));
                    let winner = winner.filter(|cell| cell.bytes() != bytes);
                    winner.map(|cell| (cell.rank.time(), cell.dot.replica))
                });
                if cells.iter().any(|cell| cell.field.attribute().is_none())
                    && let Some(clearing) = context.register_clearing()
                {
                    cells.insert(0, clearing);
                }
                let outcome = match winner {
                    None if cells.is_empty() => EditOutcome::AlreadyThere,
                    None => EditOutcome::Applied(Vec::new()),
                    Some((time, replica)) => {
                        let after = merged(offline.entity, &cells);
                        let value = kv_json(&after, now_ms, MAX_WINNER_BYTES);
                        EditOutcome::Lost(WinningEdit {
                            field: "value".to_owned(),
                            value: value.unwrap_or_default(),
                            members: Vec::new(),
                            at: Some(rfc3339(time)),
                            by: Some(replica.to_string()),
                        })
                    }
                };
                (cells, outcome)
            },
        )
    }
}

/// Returns a key-value as offline clients get it. Its bytes are in `text` if they are UTF-8, else
/// in `base64`. Both are left out if there are more than `max_bytes`.
#[must_use]
pub fn kv_json(entity: &Entity, now_ms: u64, max_bytes: usize) -> Option<Value> {
    let value = KeyValue::read(entity, now_ms)?;
    let mut json = json!({
        "content_type": value.content_type,
        "size": value.bytes.len(),
        "updated_at": rfc3339(value.updated),
        "version": EntityVersion::from_entity(entity).to_text(),
    });
    if let Some(expires) = value.expires_ms {
        json["expires_at"] = rfc3339(Timestamp::from_unix_ms(expires)).into();
    }
    if value.bytes.len() <= max_bytes {
        match core::str::from_utf8(&value.bytes) {
            Ok(text)
                if text.len() <= MAX_ESCAPED_BYTES / MAX_EXPANSION
                    || json_bytes(text) <= MAX_ESCAPED_BYTES =>
            {
                json["text"] = text.into();
            }
            Ok(_) | Err(_) => json["base64"] = STANDARD.encode(&value.bytes).into(),
        }
    }
    Some(json)
}
