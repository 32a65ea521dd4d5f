//! Commands on keys, and the rights that they need.

use std::collections::BTreeSet;

use std::collections::BTreeMap;

use bytes::Bytes;
use grapevine_model::{
    Collection, EntityId, Role,
    kv::{self, DEFAULT_CONTENT_TYPE, EncodedValue, InvalidValue},
    map::{self, FieldValue},
    set::{InvalidSet, MAX_MEMBER_BYTES, SetKey},
};
use grapevine_service::{Caller, FeatureReply, ServiceError};
use serde::{Deserialize, Serialize};

use super::{KeyQuery, KeyReply, SetOperation, lookup::at};

/// The content type of a value that is a text. All others are bytes.
const TEXT: &str = "text/plain; charset=utf-8";

/// A command on one key or several. The ids name them in [`Collection::Kv`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeysCommand(pub Vec<(EntityId, KeyOperation)>);

/// The reply to a [`KeysCommand`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum KeysReply {
    /// One result for each operation.
    Keys(Vec<KeyReply>),
    /// The command has removed a part of a large set, and has done nothing else. It must run again
    /// in this form, before later writes.
    Unfinished(KeysCommand),
}

impl FeatureReply for KeysReply {
    fn bytes(&self) -> usize {
        match self {
            Self::Keys(replies) => replies.iter().map(KeyReply::bytes).sum(),
            Self::Unfinished(_) => 0,
        }
    }

    fn confirms_shared_write(&self) -> bool {
        matches!(self, Self::Keys(replies) if matches!(replies[..], [KeyReply::Done | KeyReply::Number(_)]))
    }

    fn is_unfinished(&self) -> bool {
        matches!(self, Self::Unfinished(_))
    }
}

/// The operation of a command on a key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum KeyOperation {
    /// Reads something of it.
    Read(KeyQuery),
    /// Skips the later operations of the command if the key exists.
    RequireAbsent,
    /// Skips the later operations of the command unless the key exists.
    RequirePresent,
    /// Stores a value: see [`Self::set`].
    Set {
        /// The encoded value.
        encoded: EncodedValue,
        /// Whether the key must exist, or must not.
        exists: Option<bool>,
    },
    /// Stores a value that expires when the one before would have expired.
    Replace {
        /// The new value as the client sent it. Unlike in [`Self::Set`], it is not encoded yet.
        bytes: Bytes,
        /// Whether the key must exist, or must not.
        exists: Option<bool>,
    },
    /// Adds bytes at the end of the value.
    Append(Bytes),
    /// Overwrites the value from this offset on. A gap is filled with zero bytes.
    Overwrite(usize, Bytes),
    /// Adds to the number, which may be negative. A key without a value stands at 0.
    Add(i64),
    /// Sets fields of a map, or deletes those without a value: see [`Self::change_fields`].
    ChangeFields(BTreeMap<String, Option<FieldValue>>),
    /// Sets a field of a map, unless it has a value.
    CreateField(String, Bytes),
    /// Adds to the number in a field of a map. A missing field stands at 0.
    AddToField(String, i64),
    /// Adds members to a set.
    AddMembers(SetKey, Vec<Bytes>),
    /// Removes members from a set.
    RemoveMembers(SetKey, Vec<Bytes>),
    /// Removes so many random members from a set, and returns them.
    PopMembers(SetKey, u64),
    /// Copies the value and the lifetime of another key to this one. The result is 1, or 0 if this
    /// key stays as it is, or nothing without a source. Only after 1 do the later operations run.
    Copy {
        /// The key that is read.
        source: EntityId,
        /// True if the copy replaces an existing key.
        replaces: bool,
    },
    /// Adds a member if the set under this other key has it. Otherwise the result is 0, and the
    /// later operations are skipped.
    CopyMember(EntityId, Bytes),
    /// Replaces the key by the combination of these sets, and returns its size.
    StoreCombined(SetOperation, Vec<EntityId>),
    /// Deletes the key.
    Delete,
    /// Changes when the key expires.
    Expire {
        /// The new time (milliseconds since 1970); `None` for never.
        expires_ms: Option<u64>,
        /// The condition for the change.
        only_if: ExpiryCondition,
    },
    /// The key of the last member that an [unfinished](KeysReply::Unfinished) command has removed.
    /// It is the last operation, and has no result.
    Resume(String),
}

/// A condition for a change of the time at which a key expires. A key that never expires counts as
/// the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpiryCondition {
    /// None.
    Always,
    /// The key never expires.
    Never,
    /// The key expires.
    Expires,
    /// The new time is later.
    Later,
    /// The new time is earlier.
    Earlier,
    /// The key expires, and the new time is earlier.
    ExpiresAndEarlier,
}

impl KeyOperation {
    /// Returns the operation that stores `bytes`. They expire at `expires_ms` (milliseconds since
    /// 1970), if that is given. `exists` says whether the key must exist, or must not.
    pub fn set(
        bytes: &[u8],
        expires_ms: Option<u64>,
        exists: Option<bool>,
    ) -> Result<Self, ServiceError> {
        let encoded = encode(bytes, expires_ms)?;
        Ok(Self::Set { encoded, exists })
    }

    /// Returns the operation that sets fields of a map, or deletes those without a value. Its
    /// result is the number of fields that it creates or deletes.
    pub fn change_fields(
        changes: impl Iterator<Item = (String, Option<Vec<u8>>)>,
    ) -> Result<Self, ServiceError> {
        let checked = changes.map(|(name, value)| {
            map::check_field(&name)?;
            Ok((name, value.map(FieldValue::Bytes)))
        });
        checked
            .collect::<Result<_, ServiceError>>()
            .map(Self::ChangeFields)
    }

    /// Returns the operation that adds members to a set. Its result is the number of those that
    /// were not in it.
    pub fn add_members(set: SetKey, members: Vec<Bytes>) -> Result<Self, ServiceError> {
        if members.iter().any(|member| member.len() > MAX_MEMBER_BYTES) {
            return Err(InvalidSet::LongMember.into());
        }
        Ok(Self::AddMembers(set, members))
    }

    /// Returns the keys that the operation reads beside its own.
    pub(super) fn other_keys(&self) -> &[EntityId] {
        match self {
            Self::Read(KeyQuery::Combined(_, others)) | Self::StoreCombined(_, others) => others,
            Self::Copy { source, .. } | Self::CopyMember(source, _) => std::slice::from_ref(source),
            _ => &[],
        }
    }

    /// Returns true if the later changes of the command are skipped after this result.
    pub(super) fn stops_command(&self, reply: &KeyReply) -> bool {
        match self {
            Self::RequireAbsent | Self::RequirePresent => *reply == KeyReply::Nothing,
            Self::Copy { .. } | Self::CopyMember(..) => *reply != KeyReply::Number(1),
            _ => *reply == KeyReply::WrongType,
        }
    }

    /// Returns the name of the operation in the audit log; `None` if it changes nothing.
    pub(super) const fn name(&self) -> Option<&'static str> {
        Some(match self {
            Self::Read(_) | Self::RequireAbsent | Self::RequirePresent | Self::Resume(_) => {
                return None;
            }
            Self::Set { .. } | Self::Replace { .. } | Self::Overwrite(..) => "keys set",
            Self::Append(_) => "keys append",
            Self::Add(_) | Self::AddToField(..) => "keys increment",
            Self::ChangeFields(_) | Self::CreateField(..) => "keys change fields",
            Self::AddMembers(..) | Self::CopyMember(..) => "keys add members",
            Self::Copy { .. } | Self::StoreCombined(..) => "keys copy",
            Self::RemoveMembers(..) | Self::PopMembers(..) => "keys remove members",
            Self::Delete => "keys delete",
            Self::Expire { .. } => "keys expire",
        })
    }

    /// Returns the collection that this uses for a client that sees the key in `only`.
    pub(super) const fn collection(&self, only: Collection) -> Collection {
        match self {
            Self::Read(query) => query.collection(only),
            Self::ChangeFields(_) | Self::CreateField(..) | Self::AddToField(..) => {
                Collection::Maps
            }
            Self::AddMembers(..)
            | Self::RemoveMembers(..)
            | Self::PopMembers(..)
            | Self::CopyMember(..)
            | Self::StoreCombined(..) => Collection::Sets,
            Self::Add(_) if matches!(only, Collection::Counters) => only,
            Self::Copy { .. } | Self::Expire { .. }
                if matches!(only, Collection::Maps | Collection::Sets) =>
            {
                only
            }
            Self::Delete | Self::RequireAbsent | Self::RequirePresent | Self::Resume(_) => only,
            Self::Set { .. }
            | Self::Replace { .. }
            | Self::Append(_)
            | Self::Overwrite(..)
            | Self::Add(_)
            | Self::Copy { .. }
            | Self::Expire { .. } => Collection::Kv,
        }
    }
}

/// Returns what has the key `id` in `collection`, which is one of `KEY_COLLECTIONS`. Of a set, it
/// is the id that stands for the whole set.
pub(super) fn id_in(id: &EntityId, collection: Collection) -> Result<EntityId, ServiceError> {
    match collection {
        Collection::Sets => Ok(SetKey::new(id.key())?.id()),
        other => Ok(at(id, other)),
    }
}

impl KeysCommand {
    /// Returns true if the command changes nothing.
    #[must_use]
    pub fn is_read(&self) -> bool {
        let mut operations = self.0.iter();
        operations.all(|(_, operation)| matches!(operation, KeyOperation::Read(_)))
    }

    /// Returns true if the result for one key depends on another key.
    pub(super) fn is_indivisible(&self) -> bool {
        let mut operations = self.0.iter().map(|(_, operation)| operation);
        operations.any(|operation| {
            matches!(operation, KeyOperation::RequireAbsent) || !operation.other_keys().is_empty()
        })
    }

    /// Returns true if the command deletes a key.
    pub(super) fn deletes(&self) -> bool {
        let mut operations = self.0.iter();
        operations.any(|(_, operation)| matches!(operation, KeyOperation::Delete))
    }

    /// Refuses a command that the access token does not allow.
    pub(super) fn check_access(&self, caller: &Caller) -> Result<(), ServiceError> {
        self.0
            .iter()
            .try_for_each(|(id, operation)| operation.check_access(id, caller))
    }
}

impl KeyOperation {
    /// Returns the role that a client needs. `is_counter` says that a number must be a counter.
    pub(super) const fn role(&self, is_counter: bool) -> Role {
        match self {
            Self::Read(_) | Self::RequirePresent => Role::Read,
            // As over HTTP, where such a token counts up by one.
            Self::Add(1) if is_counter => Role::Add,
            _ => Role::Write,
        }
    }

    /// An operation can change its keys in every collection in which the client sees one of them.
    /// So the client needs the role in all of these, and in the collection of the result.
    fn check_access(&self, id: &EntityId, caller: &Caller) -> Result<(), ServiceError> {
        let scope = caller.rights().local_scope();
        let role = self.role(!scope.allows_key(Role::Read, Collection::Kv, id.key()));
        if !scope.is_limited() {
            return caller.rights().require(role);
        }
        let ids = || [id].into_iter().chain(self.other_keys());
        let visible: BTreeSet<_> = ids()
            .flat_map(|id| scope.key_collections(id.key()))
            .collect();
        let mut results = visible
            .iter()
            .map(|collection| self.collection(*collection));
        let mut required = visible.clone();
        if visible.is_empty() {
            required.insert(self.collection(Collection::Kv));
        } else if !self.other_keys().is_empty() {
            required.extend(results);
        } else if !results.any(|result| visible.contains(&result)) {
            required.insert(self.collection(Collection::Kv));
        }
        for collection in required {
            ids().try_for_each(|id| caller.rights().check_for(role, &id_in(id, collection)?))?;
        }
        Ok(())
    }
}

/// Encodes a value with the content type that its bytes suggest.
pub(super) fn encode(bytes: &[u8], expires_ms: Option<u64>) -> Result<EncodedValue, InvalidValue> {
    let is_text = str::from_utf8(bytes).is_ok();
    let content_type = if is_text { TEXT } else { DEFAULT_CONTENT_TYPE };
    kv::encode(content_type, bytes, expires_ms)
}
