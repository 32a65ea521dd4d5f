//! Changes of key-values.
//!
//! Commands run one at a time. Each reads the stored entity, checks the preconditions, and
//! returns the cells of its change. No other write can come between these steps.

use grapevine_api::Number;
use grapevine_crdt::raw::{Entity, FieldCell, OrMapView};
use grapevine_model::{
    EntityId, file,
    kv::{self, EncodedValue, KeyValue},
    merged,
};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

use crate::{
    Lifetime, Preconditions, ServiceError, Tag,
    write::{CommandWriter, Reply},
};

/// A change of a key-value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum KvCommand {
    /// Replaces the value. Its own `expires_ms` is ignored: the [`Lifetime`] sets it.
    Put(EncodedValue, Lifetime),
    /// Changes only the lifetime.
    Expire(Lifetime),
    /// Deletes the value.
    Delete,
    /// Adds to the number, which may be negative. A key without a value stands at 0.
    Add(i64, Lifetime),
}

impl KvCommand {
    /// Returns the name of the command in the audit log.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Put(..) => "kv put",
            Self::Expire(_) => "kv expire",
            Self::Delete => "kv delete",
            Self::Add(..) => "kv increment",
        }
    }

    /// Adds the write of this command to the current commit.
    pub(crate) fn run(
        self,
        id: &EntityId,
        preconditions: &Preconditions,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let check_preconditions = |entity: &Entity| {
            // An expired value counts as missing.
            preconditions.check_write(|| Ok(KeyValue::read(entity, now_ms).as_ref().map(value_tag)))
        };
        match self {
            Self::Put(mut value, lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                value.expires_ms =
                    lifetime.deadline_after(|| OrMapView::new(edit.entity).deadline(now_ms));
                // A new write of a repeated part would cross every link again.
                if file::is_part(id)
                    && preconditions.lease.is_none()
                    && let Some(stored) = KeyValue::read(edit.entity, now_ms)
                    && value.is_same_as(&stored)
                {
                    let tag = value_tag(&stored);
                    let expires_ms = stored.expires_ms;
                    return Ok((Vec::new(), Reply::Stored { tag, expires_ms }));
                }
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
            Self::Expire(lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                let (cells, tag, expires_ms) =
                    update(edit, Vec::new(), lifetime, preconditions, now_ms)?;
                Ok((cells, Reply::Stored { tag, expires_ms }))
            }),
            Self::Add(amount, lifetime) => writer.write(id, |edit| {
                check_preconditions(edit.entity)?;
                let (cells, sum) = kv::add(edit.entity, amount, now_ms, edit.dot, edit.time)?;
                let (cells, tag, expires_ms) =
                    update(edit, cells, lifetime, preconditions, now_ms)?;
                let number = Number {
                    key: id.key().to_owned(),
                    value: sum,
                };
                Ok((
                    cells,
                    Reply::Number {
                        number,
                        tag,
                        expires_ms,
                    },
                ))
            }),
        }
    }
}

/// Completes the `cells` of a write that does not replace the value. Returns them with the new tag
/// and the new deadline.
fn update(
    edit: &Edit<'_>,
    mut cells: Vec<FieldCell>,
    lifetime: Lifetime,
    preconditions: &Preconditions,
    now_ms: u64,
) -> Result<(Vec<FieldCell>, Tag, Option<u64>), ServiceError> {
    let new_entity = merged(edit.entity, &cells);
    let value = KeyValue::read(&new_entity, now_ms)
        .ok_or_else(|| ServiceError::NotFound("there is no value for this key".to_owned()))?;
    let expires_ms = lifetime.deadline_after(|| OrMapView::new(edit.entity).deadline(now_ms));
    if preconditions.lease.is_some() {
        // The holder of a lease is the only writer, so no other change must merge with this one.
        // The result is stored as an ordinary value.
        let encoded = kv::encode(value.content_type, &value.bytes, expires_ms)?;
        let cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
        return Ok((cells, Tag::from_dot(edit.dot), expires_ms));
    }
    lifetime.add_cells(&mut cells, edit, now_ms);
    Ok((cells, value_tag(&value), expires_ms))
}

/// Deletes a key-value if it passes `check`.
///
/// A key that this node does not have gets a tombstone too, because another node may have it. That
/// tombstone needs new space, so a write without a lease leaves it out while the disk is full,
/// or its prefix is exhausted.
pub fn delete(
    id: &EntityId,
    writer: &mut CommandWriter<'_, '_>,
    check: impl FnOnce(&Entity) -> Result<(), ServiceError>,
) -> Result<(), ServiceError> {
    let is_disk_full = !writer.batch.has_space();
    let is_exhausted = writer.is_prefix_exhausted(id);
    let has_lease = writer.fence.is_some();
    writer.write(id, |edit| {
        check(edit.entity)?;
        let lacks_space =
            (is_disk_full && edit.entity.is_empty()) || (is_exhausted && !edit.entity.is_visible());
        if lacks_space && !has_lease {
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
