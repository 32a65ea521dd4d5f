//! The results of operations on keys.

use grapevine_model::kv::AddError;
use serde::{Deserialize, Serialize};

/// The type of the value of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyType {
    /// A text, bytes or a number: a key-value or a counter.
    String,
    /// A map.
    Hash,
    /// Members without duplicates, as `SADD` adds them. `TYPE` replies with `set`.
    Set,
}

/// The result of an operation on a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyReply {
    /// There is no such key, or a condition does not hold. Nothing was changed.
    Nothing,
    /// The operation took effect.
    Done,
    /// The bytes of the value, or of the requested range. They need not be UTF-8.
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A count, a length in bytes, the result of an addition, or 1 for yes and 0 for no.
    Number(i64),
    /// The values of some fields, in the order in which the command named them.
    Values(Vec<Option<Vec<u8>>>),
    /// Members of a set.
    Members(Vec<Vec<u8>>),
    /// Fields with their values.
    Fields(Vec<(String, Vec<u8>)>),
    /// One flag for each member of the command: true if the set has it.
    AreMembers(Vec<bool>),
    /// Nothing was changed, because the key has another type.
    WrongType,
    /// Nothing was added, because the value is no number or the result would be too large.
    NotAdded(AddError),
    /// The time that is left, in milliseconds; `None` if the key never expires.
    Ttl(Option<u64>),
    /// The time at which the key expires, in milliseconds since 1970; `None` for never.
    Deadline(Option<u64>),
    /// The type of a key that exists. A missing key gives [`Self::Nothing`].
    Type(KeyType),
}

impl KeyReply {
    pub(super) fn count(count: impl TryInto<i64>) -> Self {
        Self::Number(count.try_into().unwrap_or(i64::MAX))
    }

    /// Returns the approximate size in bytes. Replies that are always small count as 0.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Value(value) => value.len(),
            Self::Values(values) => values.iter().flatten().map(Vec::len).sum(),
            Self::Members(members) => members.iter().map(Vec::len).sum(),
            Self::Fields(fields) => fields
                .iter()
                .map(|(name, value)| name.len() + value.len())
                .sum(),
            Self::Nothing
            | Self::Done
            | Self::Number(_)
            | Self::AreMembers(_)
            | Self::WrongType
            | Self::NotAdded(_)
            | Self::Ttl(_)
            | Self::Deadline(_)
            | Self::Type(_) => 0,
        }
    }
}
