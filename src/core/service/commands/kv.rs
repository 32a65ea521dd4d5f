//! Changes of key-values.

use grapevine_api::Number;
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    EntityId,
    kv::{self, EncodedValue, KeyValue},
    merged,
};
use serde::{Deserialize, Serialize};

use super::{Reply, Writer};
use crate::{Preconditions, ServiceError, Tag};

/// The maximum lifetime of a value: a hundred years, in seconds.
pub const MAX_TTL_S: u64 = 3_153_600_000;

/// A change of a key-value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum KvCommand {
    /// Stores a value, and replaces the one that was there: see
    /// [`Service::put_value`](crate::Service::put_value).
    Put(EncodedValue),
    /// Deletes the value.
    Delete,
    /// Adds to the number, which may be negative. A key without a value stands at 0.
    Add(i64),
}

impl KvCommand {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "kv put",
            Self::Delete => "kv delete",
            Self::Add(_) => "kv increment",
        }
    }

    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        // An expired value counts as missing.
        let tag = |entity: &Entity| Ok(KeyValue::read(entity, now_ms).as_ref().map(value_tag));
        match self {
            Self::Put(encoded) => {
                let expires_ms = encoded.expires_ms;
                let dot = writer.write(id, |edit| {
                    preconditions.check_write(|| tag(edit.entity))?;
                    let cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
                    Ok((cells, edit.dot))
                })?;
                let tag = Tag::from_dot(dot);
                Ok(Reply::Stored { tag, expires_ms })
            }
            Self::Delete => {
                delete(id, writer, |entity| {
                    preconditions.check_write(|| tag(entity))
                })?;
                Ok(Reply::Deleted)
            }
            Self::Add(by) => writer.write(id, |edit| {
                preconditions.check_write(|| tag(edit.entity))?;
                let (mut cells, number) = kv::add(edit.entity, by, now_ms, edit.dot, edit.time)?;
                let after = merged(edit.entity, &cells);
                let mut value = KeyValue::read(&after, now_ms).ok_or_else(|| {
                    ServiceError::internal("a number is absent after an increment")
                })?;
                if preconditions.lease.is_some() {
                    // Only one client writes, so the number is set and not counted.
                    let encoded = kv::encode(value.content_type, &value.bytes, value.expires_ms)?;
                    cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
                    value.dot = edit.dot;
                    value.counted = 0;
                }
                let reply = Reply::Number {
                    number: Number {
                        key: id.key().to_owned(),
                        value: number,
                    },
                    tag: value_tag(&value),
                    expires_ms: value.expires_ms,
                };
                Ok((cells, reply))
            }),
        }
    }
}

/// Deletes a key-value if it passes `check`. A full disk takes no tombstone for an unknown key.
pub fn delete(
    id: &EntityId,
    writer: &mut Writer<'_, '_>,
    check: impl FnOnce(&Entity) -> Result<(), ServiceError>,
) -> Result<(), ServiceError> {
    let may_skip = !writer.batch.has_space() && writer.fence.is_none();
    writer.write(id, |edit| {
        check(edit.entity)?;
        if may_skip && edit.entity.is_empty() {
            return Ok((Vec::new(), ()));
        }
        Ok((kv::delete(edit.entity, edit.dot, edit.time), ()))
    })
}

/// Returns the tag of a value. It is the same on every node.
#[must_use]
pub fn value_tag(value: &KeyValue<'_>) -> Tag {
    match value.counted {
        0 => Tag::from_dot(value.dot),
        counted => Tag::new(format!("{}{counted:+}", Tag::from_dot(value.dot).text())),
    }
}
