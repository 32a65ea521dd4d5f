//! Counts on a value: what each incarnation adds to a number that others may set at the same time.
//!
//! Each incarnation that counts has a *slot* beside the value, with the sum of its own counts. A write that sets the
//! value records the slots that its writer had seen. The number is the value that was set last, and everything that was
//! counted beyond those slots. So of two writes that set the value the later one stands, and no count is lost.
//!
//! Slots are attributes, so any replica can delete them, and merging keeps a count that the deletion had not seen. When
//! a value goes, its slots are deleted by a write, and not only hidden by a removal. So no node still holds a slot that
//! another one has garbage-collected, and counting begins again at 0.

use std::collections::BTreeMap;

use grapevine_crdt::{Dot, Entity, FieldCell, LwwMap, ReplicaId, Seq, Timestamp, Value};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Attributes;
use crate::codec;

const FORMAT: u8 = 1;
/// The first byte of a value whose writer had seen counts. The length of these (4 bytes, big-endian), the counts and the
/// value follow.
const COUNTED_FORMAT: u8 = 4;
/// The first character of the names of slots. The name of the value, a zero character and the replica id follow.
const PREFIX: &str = "+";
/// The most digits of a number, with its sign.
const MAX_NUMBER_BYTES: usize = 40;

/// The reason why a number cannot be changed. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddError {
    /// The value is a text or other bytes.
    #[error("the value is not a whole number")]
    NotANumber,
    /// The result would not fit 64 bits.
    #[error("the number would leave the range from {} to {}", i64::MIN, i64::MAX)]
    OutOfRange,
}

/// What one incarnation has counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Slot {
    /// The write of the first count. After its slot was deleted, an incarnation begins again.
    begun: Seq,
    /// The write of the last count.
    last: Seq,
    sum: i128,
}

/// The slots that the writer of a value had seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeenCounts(BTreeMap<ReplicaId, Slot>);

/// The slots of one value of an entity.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counts<'a> {
    entity: &'a Entity,
    /// The name of the value.
    of: &'a str,
}

impl SeenCounts {
    /// Returns an encoded value with these counts before it.
    pub(super) fn with(&self, value: Vec<u8>) -> Vec<u8> {
        if self.0.is_empty() {
            return value;
        }
        let seen = self.encode();
        let length = u32::try_from(seen.len()).expect("an entity is far smaller than 4 GiB");
        [&[COUNTED_FORMAT], &length.to_be_bytes()[..], &seen, &value].concat()
    }

    /// Splits what [`Self::with`] returns into the encoded counts and the value.
    pub(super) fn split(encoded: &[u8]) -> Option<(&[u8], &[u8])> {
        let Some(rest) = encoded.strip_prefix(&[COUNTED_FORMAT]) else {
            return Some((&[], encoded));
        };
        let (length, rest) = rest.split_first_chunk()?;
        rest.split_at_checked(u32::from_be_bytes(*length) as usize)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode_versioned(FORMAT, self)
            .expect("an entity is far smaller than the limit of the codec, and so are its slots")
    }

    /// Decodes what [`Self::encode`] returns. Anything else names no slots.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        codec::decode_versioned(FORMAT, bytes).unwrap_or_default()
    }
}

impl<'a> Counts<'a> {
    /// The slots of the value `of`.
    pub(super) const fn new(entity: &'a Entity, of: &'a str) -> Self {
        Self { entity, of }
    }

    fn prefix(self) -> String {
        [PREFIX, self.of, "\0"].concat()
    }

    /// Returns the newest state of each slot. If several nodes have written a slot again, it has several cells.
    fn slots(self) -> impl Iterator<Item = (ReplicaId, Slot)> {
        let prefix = self.prefix();
        let held = self.entity.attributes(&prefix);
        held.filter_map(move |(name, field)| {
            let replica = Uuid::try_parse(&name[prefix.len()..]).ok()?;
            let states = field.cells().filter_map(|cell| cell.bytes());
            let states = states.filter_map(|bytes| codec::decode_versioned(FORMAT, bytes).ok());
            let newest = states.max_by_key(|slot: &Slot| slot.last)?;
            Some((ReplicaId::from_bytes(replica.into_bytes()), newest))
        })
    }

    /// Returns what a write that sets the value now has seen.
    pub(super) fn seen(self) -> SeenCounts {
        SeenCounts(self.slots().collect())
    }

    /// Returns the sum of everything that the writer of the value had not seen.
    pub(super) fn beyond(self, seen: &SeenCounts) -> i128 {
        let beyond = self
            .slots()
            .map(|(replica, slot)| match seen.0.get(&replica) {
                Some(seen) if seen.last >= slot.last => 0,
                Some(seen) if seen.begun == slot.begun => slot.sum.saturating_sub(seen.sum),
                Some(_) | None => slot.sum,
            });
        beyond.fold(0, i128::saturating_add)
    }

    /// Returns the slots among `held`.
    pub(super) fn attributes(self, held: &Attributes) -> Attributes {
        let prefix = self.prefix();
        let slots = held.range(prefix.clone()..);
        let slots = slots.take_while(|(name, _)| name.starts_with(&prefix));
        slots
            .map(|(name, slot)| (name.clone(), slot.clone()))
            .collect()
    }

    /// Returns the time of the last count.
    pub(super) fn latest(self) -> Option<Timestamp> {
        let slots = self.entity.attributes(&self.prefix());
        let cells = slots.flat_map(|(_, field)| field.cells());
        let counts = cells.filter(|cell| cell.value != Value::Tombstone);
        counts.map(|cell| cell.rank.time()).max()
    }

    /// Returns the cell of the write `dot` at `time` that counts `by`.
    pub(super) fn add(self, by: i64, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        let own = self.slots().find(|(replica, _)| *replica == dot.replica);
        let (begun, sum) = own.map_or((dot.seq, 0), |(_, slot)| (slot.begun, slot.sum));
        let slot = Slot {
            begun,
            last: dot.seq,
            sum: sum.saturating_add(by.into()),
        };
        let replica = Uuid::from_bytes(*dot.replica.as_bytes()).simple();
        let name = self.prefix() + replica.encode_lower(&mut Uuid::encode_buffer());
        let encoded = codec::encode_versioned(FORMAT, &slot).expect("a slot is small");
        LwwMap::new(self.entity).set(&name, &encoded, dot, time)
    }
}

/// Returns the cells of the write `dot` at `time` that deletes the attributes whose names begin with `prefix`.
pub(super) fn delete_attributes(
    entity: &Entity,
    prefix: &str,
    dot: Dot,
    time: Timestamp,
) -> Vec<FieldCell> {
    let held = entity.attributes(prefix).filter(|(_, field)| {
        let mut cells = field.cells();
        cells.any(|cell| cell.value != Value::Tombstone)
    });
    held.flat_map(|(name, _)| LwwMap::new(entity).unset(name, dot, time))
        .collect()
}

/// Reads a whole number in its shortest form, such as `-7`.
pub(super) fn read_number(bytes: &[u8]) -> Option<i128> {
    if bytes.len() > MAX_NUMBER_BYTES {
        return None;
    }
    let number: i128 = core::str::from_utf8(bytes).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == bytes).then_some(number)
}

/// Returns `before` and `by` together.
pub(super) fn added(before: i128, by: i64) -> Result<i64, AddError> {
    let after = before.saturating_add(by.into());
    i64::try_from(after).map_err(|_| AddError::OutOfRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shortest_form_of_a_number_is_a_number() {
        for (text, number) in [("0", 0), ("-7", -7), ("9223372036854775808", 1 << 63)] {
            assert_eq!(read_number(text.as_bytes()), Some(number));
        }
        let long = "9".repeat(41);
        for text in ["", "-0", "+1", "007", " 1", "1 ", "1.0", "1e3", "a", &long] {
            assert_eq!(read_number(text.as_bytes()), None, "{text}");
        }
        assert_eq!(read_number(&[0xff]), None);
        assert_eq!(added(i128::from(i64::MAX), 1), Err(AddError::OutOfRange));
        assert_eq!(added(i128::from(i64::MAX) + 1, -1), Ok(i64::MAX));
    }

    #[test]
    fn the_encoding_of_a_slot_does_not_change() {
        let dot = Dot::new(ReplicaId::from_bytes([7; 16]), Seq::new(3));
        let entity = Entity::default();
        let cells = Counts::new(&entity, "n").add(-2, dot, Timestamp::from_u64(9));
        let [cell] = cells.try_into().expect("a count is one cell");
        let name = format!("+n\0{}", "07".repeat(16));
        assert_eq!(cell.field.attribute(), Some(&*name));
        assert_eq!(cell.cell.bytes(), Some(&[1, 3, 3, 3][..]));
    }
}
