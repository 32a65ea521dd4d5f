//! Changes of key-values.
//!
//! A command runs on the writer thread. It reads the stored entity, checks the preconditions, and
//! returns the cells of its change. No other write can come between these steps.

use grapevine_api::Number;
use grapevine_crdt::raw::{Entity, FieldCell};
use grapevine_model::{
    EntityId,
    kv::{self, EncodedValue, KeyValue},
    merged,
};
use grapevine_store::Edit;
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
    /// Returns the name of the command in the audit log.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Put(_) => "kv put",
            Self::Delete => "kv delete",
            Self::Add(_) => "kv increment",
        }
    }

    /// Adds the write of this command to the current commit.
    pub(super) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut Writer<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let check_preconditions = |entity: &Entity| {
            // An expired value counts as missing.
            preconditions.check_write(|| Ok(KeyValue::read(entity, now_ms).as_ref().map(value_tag)))
        };
        match self {
            Self::Put(value) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                let reply = Reply::Stored {
                    tag: Tag::from_dot(edit.dot),
                    expires_ms: value.expires_ms,
                };
                let cells = kv::put(edit.entity, value, edit.dot, edit.time);
                Ok((cells, reply))
            }),
            Self::Delete => {
                delete(id, writer, check_preconditions)?;
                Ok(Reply::Deleted)
            }
            Self::Add(amount) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                add(id, edit, amount, preconditions, now_ms)
            }),
        }
    }
}

/// Returns the cells that add `amount` to a number, and the reply with the new number.
fn add(
    id: &EntityId,
    edit: &Edit<'_>,
    amount: i64,
    preconditions: &Preconditions,
    now_ms: u64,
) -> Result<(Vec<FieldCell>, Reply), ServiceError> {
    let (mut cells, sum) = kv::add(edit.entity, amount, now_ms, edit.dot, edit.time)?;
    let new_entity = merged(edit.entity, &cells);
    let mut value = KeyValue::read(&new_entity, now_ms)
        .ok_or_else(|| ServiceError::internal("a number is absent after an increment"))?;
    if preconditions.lease.is_some() {
        // The holder of a lease is the only writer, so no other increments must merge with this
        // one. The sum is stored as an ordinary value.
        let encoded = kv::encode(value.content_type, &value.bytes, value.expires_ms)?;
        cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
        value.dot = edit.dot;
        value.counted = 0;
    }
    let reply = Reply::Number {
        number: Number {
            key: id.key().to_owned(),
            value: sum,
        },
        tag: value_tag(&value),
        expires_ms: value.expires_ms,
    };
    Ok((cells, reply))
}

/// Deletes a key-value if it passes `check`.
///
/// A key that this node does not have gets a tombstone too, because another node may have it. That
/// tombstone needs new space, so it is left out while the disk is full.
pub fn delete(
    id: &EntityId,
    writer: &mut Writer<'_, '_>,
    check: impl FnOnce(&Entity) -> Result<(), ServiceError>,
) -> Result<(), ServiceError> {
    let skips_unknown_key = !writer.batch.has_space() && writer.fence.is_none();
    writer.write(id, |edit| {
        check(edit.entity)?;
        if skips_unknown_key && edit.entity.is_empty() {
            return Ok((Vec::new(), ()));
        }
        Ok((kv::delete(edit.entity, edit.dot, edit.time), ()))
    })
}

/// Returns the `ETag` of a value: the dot of its write, and the sum of the later increments. It is
/// the same on every node.
#[must_use]
pub fn value_tag(value: &KeyValue<'_>) -> Tag {
    match value.counted {
        0 => Tag::from_dot(value.dot),
        counted => Tag::new(format!("{}{counted:+}", Tag::from_dot(value.dot).text())),
    }
}
