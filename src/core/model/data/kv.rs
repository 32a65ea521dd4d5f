//! Key-values: a content type and bytes, in the register of an [`OrMapView`].
//!
//! The register has the length of the content type (one byte), the content type, and the bytes of
//! the value. This encoding is written by hand, so that a read borrows and a write copies once.

mod offline;

use std::borrow::Cow;

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, FieldKey, OrMapView, Rank, Timestamp, VersionVector,
};
use serde::{Deserialize, Serialize};

use super::number::{added, read_number};
use crate::{Frontier, offline_edit::register_clearing};

pub use super::number::AddError;
pub use offline::{kv_json, offline_operation};

/// The maximum length of a value, in bytes.
pub const MAX_VALUE_BYTES: usize = 8 * 1_024 * 1_024;
/// The maximum length of a content type, in bytes.
pub(crate) const MAX_CONTENT_TYPE_BYTES: usize = 255;
/// The content type of a value that was written without one.
pub const DEFAULT_CONTENT_TYPE: &str = "application/octet-stream";

/// The content type of a number that has only increments.
const NUMBER_CONTENT_TYPE: &str = "text/plain";
/// The name of the only field of the [`OrMapView`].
const FIELD: &str = "";

/// The reason why a value is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidValue {
    /// The value has more than [`MAX_VALUE_BYTES`].
    #[error("the value must have at most {MAX_VALUE_BYTES} bytes")]
    TooLarge,
    /// The content type is empty, has more than `MAX_CONTENT_TYPE_BYTES`, or has other characters
    /// than visible ASCII and spaces.
    #[error("the content type must have 1 to {MAX_CONTENT_TYPE_BYTES} visible ASCII characters")]
    ContentType,
}

/// A key-value that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue<'a> {
    /// The content type, as the writer gave it.
    pub content_type: &'a str,
    /// The bytes. Those of a number include what was counted.
    pub bytes: Cow<'a, [u8]>,
    /// The write that stored the value.
    pub dot: Dot,
    /// The time of the last write.
    pub updated: Timestamp,
    /// The time at which the value expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
    /// The sum of the increments that `bytes` include.
    pub counted: i128,
}

impl<'a> KeyValue<'a> {
    /// Reads what `entity` shows at `now_ms`. Returns `None` if the key was never written, was
    /// deleted, or has expired.
    #[must_use]
    pub fn read(entity: &'a Entity, now_ms: u64) -> Option<Self> {
        Self::from_map(&OrMapView::new(entity), now_ms)
    }

    fn from_map(map: &OrMapView<'a>, now_ms: u64) -> Option<Self> {
        let field = map.get(FIELD, now_ms)?;
        let (content_type, bytes) = field
            .bytes
            .map_or(Some((NUMBER_CONTENT_TYPE, &b"0"[..])), decode)?;
        let number = (field.sum != 0).then(|| read_number(bytes)).flatten();
        let total = number.map(|number| number.saturating_add(field.sum).to_string());
        Some(Self {
            content_type,
            bytes: total.map_or(Cow::Borrowed(bytes), |total| total.into_bytes().into()),
            dot: field.cell.dot,
            updated: map.updated(now_ms),
            expires_ms: map.deadline(now_ms)?.unix_ms(),
            counted: number.map_or(0, |_| field.sum),
        })
    }
}

/// A checked value with its deadline, ready for [`put`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedValue {
    #[serde(with = "serde_bytes")]
    bytes: Vec<u8>,
    /// The time at which the value expires, in milliseconds since 1970-01-01T00:00:00Z.
    pub expires_ms: Option<u64>,
}

impl EncodedValue {
    /// Returns its size in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns true if `stored` has the same content type, bytes and deadline.
    #[must_use]
    pub fn is_same_as(&self, stored: &KeyValue<'_>) -> bool {
        self.expires_ms == stored.expires_ms
            && decode(&self.bytes) == Some((stored.content_type, &*stored.bytes))
    }
}

/// Encodes a value for the register. It expires at `expires_ms`, if that is given.
pub fn encode(
    content_type: &str,
    bytes: &[u8],
    expires_ms: Option<u64>,
) -> Result<EncodedValue, InvalidValue> {
    if bytes.len() > MAX_VALUE_BYTES {
        return Err(InvalidValue::TooLarge);
    }
    let visible = content_type
        .bytes()
        .all(|byte| byte == b' ' || byte.is_ascii_graphic());
    let length = u8::try_from(content_type.len()).unwrap_or(0);
    if length == 0 || !visible {
        return Err(InvalidValue::ContentType);
    }
    let bytes = [&[length], content_type.as_bytes(), bytes].concat();
    Ok(EncodedValue { bytes, expires_ms })
}

fn decode(encoded: &[u8]) -> Option<(&str, &[u8])> {
    let (length, rest) = encoded.split_first()?;
    let (content_type, bytes) = rest.split_at_checked(usize::from(*length))?;
    Some((core::str::from_utf8(content_type).ok()?, bytes))
}

/// Returns the cells of the write `dot` at `time` that replaces the value of `entity`.
#[must_use]
pub fn put(entity: &Entity, value: EncodedValue, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    set_register(entity, Some(value), dot, time)
}

/// Like [`put`], for a value that was first written at `old_time`, and returns from a backup. It
/// beats what the key has now, and loses to all later puts, even if they have not arrived yet.
#[must_use]
pub fn recover(
    entity: &Entity,
    (value, old_time): (EncodedValue, Timestamp),
    (vector, frontier): (&VersionVector, &Frontier),
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let is_register = |key: &FieldKey| matches!(key, FieldKey::Register(_));
    let stored = entity.cells().find(|(key, _)| is_register(key));
    let above_stored = stored.map(|(_, cell)| Rank::new(cell.rank.get().saturating_add(1)));
    let rank = above_stored.unwrap_or_default().max(Rank::at(old_time));
    let rank = rank.min(Rank::at(time));
    let mut cells = put(entity, value, dot, time);
    for change in cells.iter_mut().filter(|change| is_register(&change.field)) {
        change.cell.rank = rank;
    }
    // Another node may still have the tombstone that this one has collected.
    if rank <= frontier.rank
        && let Some(clearing) = register_clearing(entity, vector, dot)
    {
        cells.insert(0, clearing);
    }
    cells
}

/// Returns the cells of the write `dot` at `time` that deletes the key. There is a tombstone even
/// if the key has no value here, because an earlier value may still arrive.
#[must_use]
pub fn delete(entity: &Entity, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    set_register(entity, None, dot, time)
}

/// Returns the cells of the write `dot` at `time` that write what `entity` shows at `now_ms` into
/// an empty entity.
pub fn whole(
    entity: &Entity,
    now_ms: u64,
    dot: Dot,
    time: Timestamp,
) -> Result<Vec<FieldCell>, InvalidValue> {
    let value = KeyValue::read(entity, now_ms);
    let value = value.map(|value| encode(value.content_type, &value.bytes, value.expires_ms));
    Ok(set_register(
        &Entity::default(),
        value.transpose()?,
        dot,
        time,
    ))
}

fn set_register(
    entity: &Entity,
    value: Option<EncodedValue>,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let map = OrMapView::new(entity);
    let mut write = map.write(dot, time, time.unix_ms());
    write.set_register(value.map(|value| (value.bytes, value.expires_ms.into())));
    write.finish()
}

/// Returns the cells of the write `dot` at `time` that adds `by` to the number of `entity`, and the
/// number after it. An absent key stands at 0.
pub fn add(
    entity: &Entity,
    by: i64,
    now_ms: u64,
    dot: Dot,
    time: Timestamp,
) -> Result<(Vec<FieldCell>, i64), AddError> {
    let map = OrMapView::new(entity);
    let before =
        KeyValue::from_map(&map, now_ms).map_or(Some(0), |value| read_number(&value.bytes));
    let after = added(before.ok_or(AddError::NotANumber)?, by)?;
    Ok((map.write(dot, time, now_ms).add(FIELD, by).finish(), after))
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};
    use proptest::prelude::*;

    use super::*;
    use crate::merged;

    proptest! {
        #[test]
        fn a_value_is_visible_until_it_expires(expires in 0..8_u64, now in 0..8_u64) {
            let dot = |seq| Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
            let value = encode("a/b", b"hi", Some(expires)).expect("the value is valid");
            let entity = Entity::default();
            let entity = merged(&entity, &put(&entity, value, dot(1), Timestamp::ZERO));
            prop_assert_eq!(KeyValue::read(&entity, now).is_some(), now < expires);
            let removal = OrMapView::new(&entity).remove_expired(now, dot(2), Timestamp::MAX);
            prop_assert_eq!(removal.is_empty(), now < expires);
        }
    }

    #[test]
    fn the_encoding_of_a_value_does_not_change() {
        let encoded = encode("text/plain", b"hi", None).expect("the value is valid");
        assert_eq!(encoded.bytes, b"\x0atext/plainhi");
        assert_eq!(decode(&encoded.bytes), Some(("text/plain", &b"hi"[..])));
    }

    #[test]
    fn damaged_registers_read_as_nothing() {
        for bytes in [&b""[..], b"\x01", b"\x05text", b"\x01\xff"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn content_types_that_are_no_valid_header_are_refused() {
        for content_type in ["", "a\nb", "é", &"x".repeat(256)] {
            assert_eq!(
                encode(content_type, b"", None),
                Err(InvalidValue::ContentType)
            );
        }
    }
}
