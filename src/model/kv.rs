//! A key-value: one register that holds a content type and bytes.
//!
//! The register holds the format byte, the length of the content type (one byte), the content type, and the
//! bytes of the value. This layout is written by hand, so that a read borrows and a write copies once. A
//! value that expires has another format byte, followed by the time: milliseconds since 1970, 8 bytes,
//! big-endian.
//!
//! Law: the expiry time is part of the value, so all nodes that hold the value agree on it. After that time, no read
//! shows the value. Later the value is removed ([`remove_expired`]). The removal covers only what its writer held, so a
//! renewal that it had not seen stays.
//!
//! A value may be a number that others count up and down. The register then begins with a third format byte and
//! the counts that its writer had seen, before the formats above.

mod number;
mod offline;

use std::{borrow::Cow, collections::BTreeSet};

use bytes::Bytes;
use grapevine_crdt::{Cell, Dot, Entity, FieldCell, FieldKey, LwwMap, Timestamp, Value};

use super::{
    CollectionRules, IndexRules,
    counts::{SeenCounts, delete_attributes},
    expiry_index::ExpiryRow,
    register::register_cell,
};

pub use super::counts::AddError;
pub use number::{add, expire};
pub use offline::kv_json;

/// The rules of the collection. The index has the values that expire.
pub(super) const RULES: CollectionRules = CollectionRules {
    index: Some(IndexRules {
        version: || vec![2],
        rows: expiry_rows,
        key: |row| ExpiryRow::read(EXPIRY_TAG, row).map(|row| row.key),
    }),
    offline: offline::read_operation,
    ..CollectionRules::of_users("kv")
};

/// The greatest length of a value, in bytes.
pub const MAX_VALUE_BYTES: usize = 8 * 1_024 * 1_024;
/// The greatest length of a content type, in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 255;
/// The content type of a value that was written without one.
pub const DEFAULT_CONTENT_TYPE: &str = "application/octet-stream";

/// The first byte of the index rows.
pub const EXPIRY_TAG: u8 = 7;

const FORMAT: u8 = 1;
/// The format of values that expire.
const EXPIRING_FORMAT: u8 = 2;
const FIELD: &str = "value";

/// The reason why a value is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidValue {
    /// The value has more than [`MAX_VALUE_BYTES`].
    #[error("the value must have at most {MAX_VALUE_BYTES} bytes")]
    TooLarge,
    /// The content type is empty, has more than [`MAX_CONTENT_TYPE_BYTES`], or has other characters than
    /// visible ASCII and spaces.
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
    /// What was counted since the value was stored.
    pub counted: i128,
}

impl<'a> KeyValue<'a> {
    /// Reads what `entity` shows at `now_ms`. Returns `None` if the key was never written, was deleted, or
    /// has expired.
    #[must_use]
    pub fn read(entity: &'a Entity, now_ms: u64) -> Option<Self> {
        let held = Self::held(entity);
        if is_alone(entity) {
            return held.filter(|value| !value.has_expired(now_ms));
        }
        match held {
            Some(value) if !value.has_expired(now_ms) => {
                Some(number::counted(value, &seen_counts(entity), entity))
            }
            ended => number::begun(entity, ended.and_then(|value| value.expires_ms)),
        }
    }

    /// Returns the value that `entity` holds, expired or not, without what was counted since.
    fn held(entity: &'a Entity) -> Option<Self> {
        let field = entity.field(&field())?;
        (is_alone(entity) || entity.is_visible())
            .then(|| shown(field.shown()))
            .flatten()
    }

    /// Returns true if the value has expired at `now_ms`.
    #[must_use]
    pub fn has_expired(&self, now_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires| expires <= now_ms)
    }
}

/// Returns true for the usual entity, which has only the register. It needs no slower checks.
fn is_alone(entity: &Entity) -> bool {
    let mut fields = entity.fields();
    let first = fields.next();
    first.is_none_or(|(key, _)| matches!(key, FieldKey::Register(_))) && fields.next().is_none()
}

/// Returns the index row of an entity that will show nothing.
fn expiry_rows(key: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let ends_ms = number::ends_ms(entity);
    let row = ends_ms.map(|expires_ms| ExpiryRow { expires_ms, key }.encode(EXPIRY_TAG));
    row.into_iter().collect()
}

/// Returns the cells of the write `dot` at `time` that removes what is left of a value that had expired by `before_ms`,
/// or none if there is no such value.
#[must_use]
pub fn remove_expired(
    entity: &Entity,
    before_ms: u64,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    if number::ends_ms(entity).is_none_or(|ends| ends > before_ms) {
        return Vec::new();
    }
    let mut cells = delete_attributes(entity, "", dot, time);
    if KeyValue::held(entity).is_some() {
        cells.extend(LwwMap::new(entity).remove(dot));
    }
    cells
}

/// Encodes a value for the register. It expires at `expires_ms`, if that is given.
pub fn encode(
    content_type: &str,
    bytes: &[u8],
    expires_ms: Option<u64>,
) -> Result<Vec<u8>, InvalidValue> {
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
    let mut encoded = Vec::with_capacity(10 + content_type.len() + bytes.len());
    match expires_ms {
        None => encoded.push(FORMAT),
        Some(expires) => {
            encoded.push(EXPIRING_FORMAT);
            encoded.extend(expires.to_be_bytes());
        }
    }
    encoded.push(length);
    encoded.extend_from_slice(content_type.as_bytes());
    encoded.extend_from_slice(bytes);
    Ok(encoded)
}

/// Returns the counts that the writer of the value had seen.
fn seen_counts(entity: &Entity) -> SeenCounts {
    let held = entity.field(&field()).and_then(|held| held.shown().bytes());
    let seen = held.and_then(SeenCounts::split).map(|(seen, _)| seen);
    SeenCounts::decode(seen.unwrap_or_default())
}

fn decode(encoded: &[u8]) -> Option<(&str, &[u8], Option<u64>)> {
    let (_, value) = SeenCounts::split(encoded)?;
    let (format, rest) = value.split_first()?;
    let (expires, rest) = match *format {
        FORMAT => (None, rest),
        EXPIRING_FORMAT => {
            let (expires, rest) = rest.split_first_chunk()?;
            (Some(u64::from_be_bytes(*expires)), rest)
        }
        _ => return None,
    };
    let (length, rest) = rest.split_first()?;
    let (content_type, bytes) = rest.split_at_checked(usize::from(*length))?;
    Some((core::str::from_utf8(content_type).ok()?, bytes, expires))
}

/// Decodes the value in a cell of the register. Returns `None` if the cell holds no value.
#[must_use]
fn shown(cell: &Cell) -> Option<KeyValue<'_>> {
    let (content_type, bytes, expires_ms) = decode(cell.bytes()?)?;
    Some(KeyValue {
        content_type,
        bytes: Cow::Borrowed(bytes),
        dot: cell.dot,
        updated: cell.rank.time(),
        expires_ms,
        counted: 0,
    })
}

/// Returns the cells of the write `dot` at `time` that replaces the value of `entity` by one from [`encode`].
#[must_use]
pub fn put(entity: &Entity, mut encoded: Vec<u8>, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    let is_alone = is_alone(entity);
    let mut cells = Vec::with_capacity(1);
    if !is_alone {
        encoded = number::counts(entity).seen().with(encoded);
        cells.extend(number::end(entity, dot, time));
    }
    cells.push(register_cell(field(), Value::Bytes(encoded), dot, time));
    cells
}

/// Returns the cells of the write `dot` at `time` that deletes the key, or none if it has no value. If
/// `unseen` is true, the client has seen writes that this node lacks, and the deletion is written in any
/// case, because one of them may be a value.
#[must_use]
pub fn delete(entity: &Entity, unseen: bool, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
    let mut cells = number::end(entity, dot, time);
    if !unseen && cells.is_empty() && KeyValue::held(entity).is_none() {
        return Vec::new();
    }
    cells.push(register_cell(field(), Value::Tombstone, dot, time));
    cells
}

/// Returns the key of the field that holds the value.
fn field() -> FieldKey {
    FieldKey::Register(FIELD.to_owned())
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::{ReplicaId, Seq};
    use proptest::prelude::*;

    use super::*;

    fn dot(replica: u8, seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
    }

    fn value(expires_ms: Option<u64>, dot: Dot, rank: u64) -> FieldCell {
        let encoded = encode("a/b", b"hi", expires_ms).expect("the value is valid");
        let cells = put(&Entity::default(), encoded, dot, Timestamp::from_u64(rank));
        let [cell] = cells.try_into().expect("a value is one cell");
        cell
    }

    fn expired(entity: &Entity, before_ms: u64, dot: Dot) -> Vec<FieldCell> {
        remove_expired(entity, before_ms, dot, Timestamp::from_u64(50))
    }

    fn merged(cells: &[FieldCell], order: &[usize]) -> Entity {
        let mut entity = Entity::default();
        for place in order {
            entity.merge_cell(cells[place % cells.len()].clone());
        }
        for cell in cells {
            entity.merge_cell(cell.clone());
        }
        entity
    }

    proptest! {
        /// A value expires, another node renews it, and two nodes remove it. All nodes agree in any order of
        /// these writes, and a renewal that no remover had seen stays visible.
        #[test]
        fn all_nodes_agree_on_an_expired_value_and_its_renewal(
            renewed_at in 1..40_u64,
            renewed_until in proptest::option::of(1..40_u64),
            seen_by_second in any::<bool>(),
            now in 0..50_u64,
            order in proptest::collection::vec(0..4_usize, 0..12),
        ) {
            let first = value(Some(10), dot(1, 1), 20);
            let renewal = value(renewed_until, dot(2, 1), renewed_at);
            let mut alone = Entity::default();
            alone.merge_cell(first.clone());
            let mut cells = vec![first, renewal.clone()];
            cells.extend(expired(&alone, 10, dot(3, 1)));
            prop_assert_eq!(cells.len(), 3);
            if seen_by_second {
                alone.merge_cell(renewal);
            }
            cells.extend(expired(&alone, 10, dot(4, 1)));
            let one = merged(&cells, &order);
            let other = merged(&cells, &[]);
            prop_assert_eq!(&one, &other);
            let shown = KeyValue::read(&one, now).map(|value| value.dot);
            let outlives = renewed_at >= 20 && renewed_until.is_none_or(|until| until > now);
            let removed = seen_by_second && renewed_until.is_some_and(|until| until <= 10);
            let expected = (outlives && !removed).then(|| dot(2, 1));
            prop_assert_eq!(shown, expected);
        }

        /// Every node shows the value until it expires, and never after that.
        #[test]
        fn a_value_is_visible_until_it_expires(expires in any::<u64>(), now in any::<u64>()) {
            let entity = merged(&[value(Some(expires), dot(1, 1), 1)], &[]);
            prop_assert_eq!(KeyValue::read(&entity, now).is_some(), now < expires);
            let removal = expired(&entity, now, dot(1, 2));
            prop_assert_eq!(removal.is_empty(), now < expires);
        }
    }

    #[test]
    fn the_encoding_of_a_value_does_not_change() {
        let encoded = encode("text/plain", b"hi", None).expect("the value is valid");
        assert_eq!(encoded, b"\x01\x0atext/plainhi");
        assert_eq!(decode(&encoded), Some(("text/plain", &b"hi"[..], None)));
        let encoded = encode("a/b", b"hi", Some(258)).expect("the value is valid");
        assert_eq!(encoded, b"\x02\0\0\0\0\0\0\x01\x02\x03a/bhi");
        assert_eq!(decode(&encoded), Some(("a/b", &b"hi"[..], Some(258))));
    }

    #[test]
    fn damaged_registers_read_as_nothing() {
        for bytes in [
            &b""[..],
            b"\x01",
            b"\x04\x00",
            b"\x02\0\0\0\0\0\0\x01",
            b"\x02\0\0\0\0\0\0\0\0",
            b"\x01\x05text",
            b"\x01\x01\xff",
        ] {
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
