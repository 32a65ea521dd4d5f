//! Reads of a key.

use bytes::Bytes;
use grapevine_model::{Collection, map::Map, set::SetKey};
use grapevine_store::group_size;
use serde::{Deserialize, Serialize};

use super::{
    KeyReply, KeyType, check_returned,
    lookup::{KeyEntities, Source, VisibleValue},
};
use crate::ServiceError;

/// What a command reads of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyQuery {
    /// The value: [`KeyReply::Value`].
    Value,
    /// The length of the value in bytes: [`KeyReply::Number`].
    Length,
    /// The values of these fields: [`KeyReply::Values`].
    Values(Vec<String>),
    /// All fields: [`KeyReply::Fields`].
    Fields,
    /// The number of fields: [`KeyReply::Number`].
    FieldCount,
    /// Whether these members are in the set: [`KeyReply::AreMembers`].
    AreMembers(SetKey, Vec<Bytes>),
    /// The number of members: [`KeyReply::Number`].
    MemberCount(SetKey),
    /// The time that is left to the key: [`KeyReply::Ttl`].
    Ttl,
    /// The type of the value: [`KeyReply::Type`].
    Type,
}

impl KeyQuery {
    /// Returns the type that the key must have, if it exists.
    const fn expected_type(&self) -> Option<KeyType> {
        match self {
            Self::Value | Self::Length => Some(KeyType::String),
            Self::Values(_) | Self::Fields | Self::FieldCount => Some(KeyType::Hash),
            Self::AreMembers(..) | Self::MemberCount(_) => Some(KeyType::Set),
            Self::Ttl | Self::Type => None,
        }
    }

    /// Returns the collection that an access token must allow. `only` is the one that it is limited
    /// to.
    pub(super) const fn collection(&self, only: Collection) -> Collection {
        match self {
            Self::Values(_) | Self::Fields | Self::FieldCount => Collection::Maps,
            Self::AreMembers(..) | Self::MemberCount(_) => Collection::Sets,
            Self::Value | Self::Length if matches!(only, Collection::Counters) => only,
            Self::Value | Self::Length => Collection::Kv,
            Self::Ttl | Self::Type => only,
        }
    }

    pub(super) fn evaluate(
        &self,
        entities: &KeyEntities,
        source: &mut impl Source,
    ) -> Result<KeyReply, ServiceError> {
        let visible = entities.visible();
        let key_type = visible.key_type();
        if visible.has_other_type(self.expected_type()) {
            return Ok(KeyReply::WrongType);
        }
        let map = match &visible {
            VisibleValue::Map(map) => Some(map),
            VisibleValue::Value(_)
            | VisibleValue::Set(_)
            | VisibleValue::Counter(_)
            | VisibleValue::Nothing => None,
        };
        Ok(match self {
            Self::Values(names) => {
                let mut bytes = 0;
                let values = names.iter().map(|name| {
                    let value = map.and_then(|map| Some(map.get(name)?.into_bytes()));
                    bytes += value.as_ref().map_or(0, Vec::len);
                    check_returned(bytes).map(|()| value)
                });
                KeyReply::Values(values.collect::<Result<_, _>>()?)
            }
            Self::Fields => {
                let fields = map.into_iter().flat_map(Map::fields);
                let fields = fields.map(|(name, value)| (name.to_owned(), value.into_bytes()));
                KeyReply::Fields(fields.collect())
            }
            Self::FieldCount => KeyReply::count(map.map_or(0, Map::len)),
            Self::AreMembers(set, members) => {
                let is_in = |member: &Bytes| {
                    let entity = source.entity(&set.member_id(member))?;
                    Ok::<_, ServiceError>(entity.is_visible())
                };
                KeyReply::AreMembers(members.iter().map(is_in).collect::<Result<_, _>>()?)
            }
            Self::MemberCount(set) => KeyReply::count(group_size(source.rows(), &set.id())?),
            Self::Value | Self::Length | Self::Ttl | Self::Type if key_type.is_none() => {
                KeyReply::Nothing
            }
            Self::Value => KeyReply::Value(visible.bytes()),
            Self::Length => KeyReply::count(visible.bytes().len()),
            Self::Ttl => {
                let left = visible.expires_ms();
                KeyReply::Ttl(left.map(|at| at.saturating_sub(entities.now_ms())))
            }
            Self::Type => key_type.map_or(KeyReply::Nothing, KeyReply::Type),
        })
    }
}
