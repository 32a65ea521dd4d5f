//! Reads of a key.

use bytes::Bytes;
use grapevine_model::{Collection, EntityId, map::Map};
use grapevine_service::{ServiceError, check_reply_size, sample_items};
use serde::{Deserialize, Serialize};

use super::{
    KeyReply, KeyType, SetOperation,
    lookup::{KeyData, VisibleValue},
    members::random_members,
    random::choose,
};

/// A read of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyQuery {
    /// The value: [`KeyReply::Value`].
    Value,
    /// The length of the value in bytes: [`KeyReply::Number`].
    Length,
    /// The bytes of the value from one offset to another, both included: [`KeyReply::Value`]. A
    /// negative offset counts from the end.
    Range(i64, i64),
    /// The values of these fields: [`KeyReply::Values`].
    Values(Vec<String>),
    /// All fields: [`KeyReply::Fields`].
    Fields,
    /// The number of fields: [`KeyReply::Number`].
    FieldCount,
    /// So many random fields: [`KeyReply::Fields`]. With a negative number, they can repeat.
    RandomFields(i64),
    /// Whether these members are in the set: [`KeyReply::AreMembers`].
    AreMembers(Vec<Bytes>),
    /// The number of members: [`KeyReply::Number`].
    MemberCount,
    /// So many random members: [`KeyReply::Members`]. With a negative number, they can repeat.
    RandomMembers(i64),
    /// The set, combined with those under these keys: [`KeyReply::Members`].
    Combined(SetOperation, Vec<EntityId>),
    /// The time at which the key expires: [`KeyReply::Deadline`].
    Deadline,
    /// The time that is left to the key: [`KeyReply::Ttl`].
    Ttl,
    /// The type of the value: [`KeyReply::Type`].
    Type,
}

impl KeyQuery {
    /// Returns the type that the key must have, if it exists.
    const fn expected_type(&self) -> Option<KeyType> {
        match self {
            Self::Value | Self::Length | Self::Range(..) => Some(KeyType::String),
            Self::Values(_) | Self::Fields | Self::FieldCount | Self::RandomFields(_) => {
                Some(KeyType::Hash)
            }
            Self::AreMembers(_)
            | Self::MemberCount
            | Self::RandomMembers(_)
            | Self::Combined(..) => Some(KeyType::Set),
            Self::Deadline | Self::Ttl | Self::Type => None,
        }
    }

    /// Returns the collection that this uses for a client that sees the key in `only`.
    pub(super) const fn collection(&self, only: Collection) -> Collection {
        match self.expected_type() {
            Some(KeyType::Hash) => Collection::Maps,
            Some(KeyType::Set) => Collection::Sets,
            Some(KeyType::String) if !matches!(only, Collection::Counters) => Collection::Kv,
            Some(KeyType::String) | None => only,
        }
    }

    pub(super) fn evaluate(
        &self,
        id: &EntityId,
        visible: &VisibleValue<'_>,
        source: &mut impl KeyData,
    ) -> Result<KeyReply, ServiceError> {
        let key_type = visible.key_type();
        if visible.has_other_type(self.expected_type()) {
            return Ok(KeyReply::WrongType);
        }
        let map = match visible {
            VisibleValue::Map(map) => Some(map),
            VisibleValue::Value(_)
            | VisibleValue::Set(_)
            | VisibleValue::Counter(..)
            | VisibleValue::Nothing => None,
        };
        Ok(match self {
            Self::Values(names) => {
                let mut bytes = 0;
                let values = names.iter().map(|name| {
                    source.check_step()?;
                    let value = map.and_then(|map| Some(map.get(name)?.into_bytes()));
                    bytes += value.as_ref().map_or(0, Vec::len);
                    check_reply_size(bytes).map(|()| value)
                });
                KeyReply::Values(values.collect::<Result<_, _>>()?)
            }
            Self::Fields => {
                let fields = map.into_iter().flat_map(Map::fields);
                let fields = fields.map(|(name, value)| (name.to_owned(), value.into_bytes()));
                KeyReply::Fields(fields.collect())
            }
            Self::FieldCount => KeyReply::count(map.map_or(0, Map::len)),
            Self::RandomFields(count) => KeyReply::Fields(random_fields(map, *count)?),
            Self::AreMembers(members) => {
                let is_in = |member: &Bytes| match visible.set() {
                    Some(set) => Ok(set
                        .state
                        .contains(&source.entity(&set.key.member_id(member))?)),
                    None => Ok::<_, ServiceError>(false),
                };
                KeyReply::AreMembers(members.iter().map(is_in).collect::<Result<_, _>>()?)
            }
            Self::MemberCount => KeyReply::count(visible.set().map_or(0, |set| set.state.size())),
            Self::RandomMembers(count) => {
                KeyReply::Members(random_members(visible.set(), *count, source)?)
            }
            Self::Combined(operation, others) => {
                operation.evaluate([id].into_iter().chain(others), source)?
            }
            Self::Range(start, end) => {
                KeyReply::Value(range(&visible.bytes(), *start, *end).to_vec())
            }
            Self::Value | Self::Length | Self::Deadline | Self::Ttl | Self::Type
                if key_type.is_none() =>
            {
                KeyReply::Nothing
            }
            Self::Deadline => KeyReply::Deadline(visible.expires_ms()),
            Self::Value => KeyReply::Value(visible.bytes()),
            Self::Length => KeyReply::count(visible.bytes().len()),
            Self::Ttl => {
                let left = visible.expires_ms();
                KeyReply::Ttl(left.map(|at| at.saturating_sub(source.now_ms())))
            }
            Self::Type => key_type.map_or(KeyReply::Nothing, KeyReply::Type),
        })
    }
}

/// Returns a part of a value by the rules of `GETRANGE` in Redis 7.0.
fn range(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    if end < start && start < 0 {
        return &[];
    }
    let [start, end] = [start, end].map(|offset| {
        let distance = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
        match offset {
            0.. => distance,
            _ => bytes.len().saturating_sub(distance),
        }
    });
    let end = end.saturating_add(1).min(bytes.len());
    bytes.get(start..end).unwrap_or_default()
}

fn random_fields(
    map: Option<&Map<'_>>,
    count: i64,
) -> Result<Vec<(String, Vec<u8>)>, ServiceError> {
    let fields: Vec<_> = map.into_iter().flat_map(Map::fields).collect();
    let size = fields.len() as u64;
    let sample = |count| {
        let fields = sample_items(fields, count).into_iter();
        Ok(fields
            .map(|(name, value)| (name.to_owned(), value.into_bytes()))
            .collect())
    };
    let bytes_of = |(name, value): &(String, Vec<u8>)| name.len() + value.len();
    choose((size, count), sample, bytes_of)
}
