//! Changes of a key.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{OrMap, PnCounter};
use grapevine_model::{
    Collection, EntityId,
    kv::{self, AddError, InvalidValue, MAX_VALUE_BYTES},
    map::{self, FieldValue},
    set::SetKey,
};

use grapevine_service::{ServiceError, Writer, commands::sets, map_edit};

use super::{
    ExpiryCondition, KeyOperation, KeyReply, KeyType,
    command::encode,
    copy::{copy_key, copy_member, store_combined},
    lookup::{KeyEntities, LookupScope, VisibleValue, at},
    members::random_members,
    replace::put,
};

type Result<T> = core::result::Result<T, ServiceError>;

impl KeyOperation {
    /// Returns the type that the key must have, if it exists.
    const fn expected_type(&self) -> Option<KeyType> {
        match self {
            Self::Append(_) | Self::Overwrite(..) | Self::Add(_) => Some(KeyType::String),
            Self::ChangeFields(_) | Self::CreateField(..) | Self::AddToField(..) => {
                Some(KeyType::Hash)
            }
            Self::AddMembers(..) | Self::RemoveMembers(..) | Self::PopMembers(..) => {
                Some(KeyType::Set)
            }
            Self::Read(_)
            | Self::RequireAbsent
            | Self::Resume(_)
            | Self::Set { .. }
            | Self::Replace { .. }
            | Self::Copy { .. }
            | Self::CopyMember(..)
            | Self::StoreCombined(..)
            | Self::Delete
            | Self::Expire { .. } => None,
        }
    }

    pub(super) fn run(&self, id: &EntityId, writer: &mut Writer<'_, '_>) -> Result<KeyReply> {
        let needed = match self {
            Self::Read(_) | Self::RequireAbsent => LookupScope::Visible,
            Self::Set { exists: None, .. } | Self::Add(_) => LookupScope::Others,
            Self::ChangeFields(_) | Self::AddToField(..) => LookupScope::OthersThanMap,
            _ => LookupScope::All,
        };
        let entities = KeyEntities::find(id, writer, needed)?;
        let visible = entities.visible();
        let key_type = visible.key_type();
        if visible.has_other_type(self.expected_type()) {
            return Ok(KeyReply::WrongType);
        }
        let is_refused = |exists: Option<bool>| exists.is_some_and(|it| it != key_type.is_some());
        let replace = |bytes: &[u8], writer: &mut Writer<'_, '_>| {
            put(id, encode(bytes, visible.expires_ms())?, &entities, writer)?;
            Ok(KeyReply::count(bytes.len()))
        };
        match self {
            Self::Read(query) => query.evaluate(id, &entities, writer),
            Self::RequireAbsent => Ok(key_type.map_or(KeyReply::Done, |_| KeyReply::Nothing)),
            Self::Set { exists, .. } | Self::Replace { exists, .. } if is_refused(*exists) => {
                Ok(KeyReply::Nothing)
            }
            Self::Set { encoded, .. } => {
                put(id, encoded.clone(), &entities, writer).map(|()| KeyReply::Done)
            }
            Self::Replace { bytes, .. } => replace(bytes, writer).map(|_| KeyReply::Done),
            Self::Append(more) => replace(&[&visible.bytes()[..], more].concat(), writer),
            Self::Overwrite(_, part) if part.is_empty() => {
                Ok(KeyReply::count(visible.bytes().len()))
            }
            Self::Overwrite(offset, part) => {
                replace(&overwritten(visible.bytes(), *offset, part)?, writer)
            }
            Self::Add(by) => add(id, *by, &entities, writer),
            Self::Delete => {
                entities.clear(id, None, writer)?;
                Ok(key_type.map_or(KeyReply::Nothing, |_| KeyReply::Done))
            }
            Self::Expire {
                expires_ms,
                only_if,
            } => expire_if(id, (*expires_ms, *only_if), &entities, writer),
            Self::ChangeFields(changes) => change_fields(id, changes, &entities, writer),
            Self::CreateField(name, _) if matches!(&visible, VisibleValue::Map(map) if map.get(name).is_some()) => {
                Ok(KeyReply::Number(0))
            }
            Self::CreateField(name, value) => {
                map::check_field(name)?;
                let changes = [(name.clone(), Some(FieldValue::Bytes(value.to_vec())))];
                change_fields(id, &changes.into(), &entities, writer)
            }
            Self::AddToField(name, by) => add_to_field(id, (name, *by), &entities, writer),
            Self::AddMembers(set, members) => {
                entities.clear(id, Some(KeyType::Set), writer)?;
                sets::add(set, members, writer).map(KeyReply::count)
            }
            Self::RemoveMembers(set, members) => {
                let members = members.iter().map(|member| set.member_id(member));
                sets::remove(set, members, writer).map(KeyReply::count)
            }
            Self::PopMembers(set, count) => pop(set, *count, &visible, writer),
            Self::Copy { source, replaces } => copy_key(id, (source, *replaces), &entities, writer),
            Self::CopyMember(source, member) => {
                copy_member(id, (source, member), &entities, writer)
            }
            Self::StoreCombined(operation, sources) => {
                store_combined(id, (*operation, sources), &entities, writer)
            }
            Self::Resume(_) => Err(ServiceError::internal("a cursor is no operation")),
        }
    }
}

/// Returns `bytes` with `part` at `offset`.
fn overwritten(mut bytes: Vec<u8>, offset: usize, part: &[u8]) -> Result<Vec<u8>> {
    let end = offset.saturating_add(part.len());
    if end > MAX_VALUE_BYTES {
        return Err(InvalidValue::TooLarge.into());
    }
    bytes.resize(end.max(bytes.len()), 0);
    bytes[offset..end].copy_from_slice(part);
    Ok(bytes)
}

/// Removes random members, and returns them.
fn pop(
    set: &SetKey,
    count: u64,
    visible: &VisibleValue<'_>,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let count = count.min(visible.set().map_or(0, |set| set.state.size()));
    if count > sets::MAX_CLEARED_MEMBERS {
        let max = sets::MAX_CLEARED_MEMBERS;
        let detail = format!("a command can pop at most {max} members");
        return Err(ServiceError::too_large(None, detail));
    }
    let members = random_members(visible.set(), count.cast_signed(), writer)?;
    sets::remove(set, members.iter().map(|it| set.member_id(it)), writer)?;
    Ok(KeyReply::Members(members))
}

/// Changes when a key expires, if it exists and the condition holds.
fn expire_if(
    id: &EntityId,
    (expires_ms, only_if): (Option<u64>, ExpiryCondition),
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let visible = entities.visible();
    if only_if.holds(visible.expires_ms(), expires_ms) {
        return expire(id, expires_ms, entities, writer);
    }
    let is_persist = expires_ms.is_none() && only_if == ExpiryCondition::Expires;
    if is_persist
        && entities
            .value
            .binding()
            .or(entities.map.binding())
            .is_none()
    {
        // A part of the key may expire, or another node may set a lifetime now.
        expire(id, None, entities, writer)?;
    }
    Ok(KeyReply::Nothing)
}

/// Sets or deletes fields. The result is the number of those that it creates or deletes.
fn change_fields(
    id: &EntityId,
    changes: &BTreeMap<String, Option<FieldValue>>,
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let now_ms = entities.now_ms();
    let (count, deletes_nothing) = writer.write(&at(id, Collection::Maps), |edit| {
        let write = map_edit(edit, now_ms);
        let is_changed =
            |(name, value): &(&String, &Option<_>)| write.get(name).is_some() != value.is_some();
        let count = changes.iter().filter(is_changed).count();
        let deletes_nothing = count == 0 && changes.values().all(Option::is_none);
        Ok((write.change(changes), (count, deletes_nothing)))
    })?;
    if !deletes_nothing {
        entities.clear(id, Some(KeyType::Hash), writer)?;
    }
    Ok(KeyReply::count(count))
}

/// Adds to the number in a field.
fn add_to_field(
    id: &EntityId,
    (name, by): (&str, i64),
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    map::check_field(name)?;
    let now_ms = entities.now_ms();
    let reply = writer.write(&at(id, Collection::Maps), |edit| {
        Ok(match map_edit(edit, now_ms).add(name, by) {
            Ok((cells, number)) => (cells, KeyReply::Number(number)),
            Err(error) => (Vec::new(), KeyReply::NotAdded(error)),
        })
    })?;
    if matches!(reply, KeyReply::Number(_)) {
        entities.clear(id, Some(KeyType::Hash), writer)?;
    }
    Ok(reply)
}

/// Adds to a number, or counts on a counter.
fn add(
    id: &EntityId,
    by: i64,
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let only_counters = writer.context.only == Some(Collection::Counters);
    if only_counters || matches!(entities.visible(), VisibleValue::Counter(..)) {
        return count(&at(id, Collection::Counters), by, writer);
    }
    let now_ms = entities.now_ms();
    let reply = writer.write(id, |edit| {
        Ok(
            match kv::add(edit.entity, by, now_ms, edit.dot, edit.time) {
                Ok((cells, number)) => (cells, KeyReply::Number(number)),
                Err(error) => (Vec::new(), KeyReply::NotAdded(error)),
            },
        )
    })?;
    if matches!(reply, KeyReply::Number(_)) {
        entities.clear(id, Some(KeyType::String), writer)?;
    }
    Ok(reply)
}

/// Counts on a counter, up or down.
fn count(id: &EntityId, by: i64, writer: &mut Writer<'_, '_>) -> Result<KeyReply> {
    let now_ms = writer.context.now_ms;
    writer.write(id, |edit| {
        let counter = PnCounter::new(edit.entity, now_ms);
        let Ok(after) = counter.value().saturating_add(by.into()).try_into() else {
            return Ok((Vec::new(), KeyReply::NotAdded(AddError::OutOfRange)));
        };
        let cells = counter.add(by.into(), None, edit.dot, edit.time)?;
        Ok((cells, KeyReply::Number(after)))
    })
}

/// Changes when an existing key expires.
fn expire(
    id: &EntityId,
    expires_ms: Option<u64>,
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let now_ms = entities.now_ms();
    match entities.visible() {
        VisibleValue::Value(_) => writer.write(id, |edit| {
            let map = OrMap::new(edit.entity);
            let cells = map
                .write(edit.dot, edit.time, now_ms)
                .expire(expires_ms.into())
                .finish();
            Ok((cells, ()))
        })?,
        VisibleValue::Map(_) => writer.write(&at(id, Collection::Maps), |edit| {
            let cells = map_edit(edit, now_ms).expire(expires_ms);
            Ok((cells, ()))
        })?,
        VisibleValue::Set(set) => sets::expire(&set.key, expires_ms, writer)?,
        VisibleValue::Counter(..) => writer.write(&at(id, Collection::Counters), |edit| {
            let counter = PnCounter::new(edit.entity, now_ms);
            Ok((counter.expire(expires_ms.into(), edit.dot, edit.time), ()))
        })?,
        VisibleValue::Nothing => return Ok(KeyReply::Nothing),
    }
    Ok(KeyReply::Done)
}

impl ExpiryCondition {
    fn holds(self, current: Option<u64>, new: Option<u64>) -> bool {
        let [current_at, new_at] = [current, new].map(|at| at.unwrap_or(u64::MAX));
        match self {
            Self::Always => true,
            Self::Never => current.is_none(),
            Self::Expires => current.is_some(),
            Self::Later => new_at > current_at,
            Self::Earlier => new_at < current_at,
            Self::ExpiresAndEarlier => current.is_some() && new_at < current_at,
        }
    }
}
