//! Changes of a key.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{FieldCell, OrMapView, PnCounterView};
use grapevine_model::{
    Collection, EntityId,
    kv::{self, AddError, InvalidValue, MAX_VALUE_BYTES},
    map::{self, FieldValue},
    set::SetKey,
};
use grapevine_service::{CommandWriter, ServiceError, set_commands};

use super::{
    ExpiryCondition, KeyOperation, KeyReply, KeyType,
    command::encode,
    lookup::{KeyData as _, KeyEntities, LookupScope, VisibleValue, at},
    members::random_members,
    replace::KeyEdit,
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
            | Self::RequirePresent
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

    pub(super) fn run(
        &self,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<KeyReply> {
        let needed = match self {
            Self::Read(_) | Self::RequireAbsent | Self::RequirePresent => LookupScope::Visible,
            Self::Set { exists: None, .. } | Self::Add(_) => LookupScope::Others,
            Self::ChangeFields(_) | Self::AddToField(..) => LookupScope::OthersThanMap,
            _ => LookupScope::All,
        };
        let entities = KeyEntities::find(id, writer, needed)?;
        let visible = entities.visible(writer)?;
        let key_type = visible.key_type();
        if visible.has_other_type(self.expected_type()) {
            return Ok(KeyReply::WrongType);
        }
        let is_refused = |exists: Option<bool>| {
            exists.is_some_and(|must_exist| must_exist != key_type.is_some())
        };
        let mut key = KeyEdit {
            id,
            entities: &entities,
            visible: &visible,
            now_ms: writer.context.now_ms,
            writer,
        };
        match self {
            Self::Read(query) => query.evaluate(id, &visible, key.writer),
            Self::RequireAbsent => Ok(key_type.map_or(KeyReply::Done, |_| KeyReply::Nothing)),
            Self::RequirePresent => Ok(key_type.map_or(KeyReply::Nothing, |_| KeyReply::Done)),
            Self::Set { exists, .. } | Self::Replace { exists, .. } if is_refused(*exists) => {
                Ok(KeyReply::Nothing)
            }
            Self::Set { encoded, .. } => key.put(encoded.clone()).map(|()| KeyReply::Done),
            Self::Replace { bytes, .. } => key.replace(bytes).map(|_| KeyReply::Done),
            Self::Append(more) => key.replace(&[&visible.bytes()[..], more].concat()),
            Self::Overwrite(_, part) if part.is_empty() => {
                Ok(KeyReply::count(visible.bytes().len()))
            }
            Self::Overwrite(offset, part) => {
                key.replace(&overwritten(visible.bytes(), *offset, part)?)
            }
            Self::Add(by) => key.add(*by),
            Self::Delete => {
                key.clear(None)?;
                Ok(key_type.map_or(KeyReply::Nothing, |_| KeyReply::Done))
            }
            Self::Expire {
                expires_ms,
                only_if,
            } => key.expire_if(*expires_ms, *only_if),
            Self::ChangeFields(changes) => key.change_fields(changes),
            Self::CreateField(name, _) if matches!(&visible, VisibleValue::Map(map) if map.get(name).is_some()) => {
                Ok(KeyReply::Number(0))
            }
            Self::CreateField(name, value) => {
                map::check_field(name)?;
                let changes = [(name.clone(), Some(FieldValue::Bytes(value.to_vec())))];
                key.change_fields(&changes.into())
            }
            Self::AddToField(name, by) => key.add_to_field(name, *by),
            Self::AddMembers(set, members) => {
                key.clear(Some(KeyType::Set))?;
                set_commands::add(set, members, key.writer).map(KeyReply::count)
            }
            Self::RemoveMembers(set, members) => {
                let members = members.iter().map(|member| set.member_id(member));
                set_commands::remove(set, members, key.writer).map(KeyReply::count)
            }
            Self::PopMembers(set, count) => key.pop(set, *count),
            Self::Copy { source, replaces } => key.copy_key(source, *replaces),
            Self::CopyMember(source, member) => key.copy_member(source, member),
            Self::StoreCombined(operation, sources) => key.store_combined(*operation, sources),
            Self::Resume(_) => Err(ServiceError::internal("a cursor is no operation")),
        }
    }
}

impl KeyEdit<'_, '_, '_> {
    /// Stores a value that expires when the one before would have expired. Returns its length.
    fn replace(&mut self, bytes: &[u8]) -> Result<KeyReply> {
        self.put(encode(bytes, self.visible.expires_ms())?)?;
        Ok(KeyReply::count(bytes.len()))
    }

    /// Removes random members, and returns them.
    fn pop(&mut self, set: &SetKey, count: u64) -> Result<KeyReply> {
        let count = count.min(self.visible.set().map_or(0, |set| set.state.size()));
        if count > set_commands::MAX_CLEARED_MEMBERS {
            let max = set_commands::MAX_CLEARED_MEMBERS;
            let detail = format!("a command can pop at most {max} members");
            return Err(ServiceError::too_large(None, detail));
        }
        let members = random_members(self.visible.set(), count.cast_signed(), self.writer)?;
        set_commands::remove(
            set,
            members.iter().map(|member| set.member_id(member)),
            self.writer,
        )?;
        Ok(KeyReply::Members(members))
    }

    /// Changes when a key expires, if it exists and the condition holds.
    fn expire_if(&mut self, expires_ms: Option<u64>, only_if: ExpiryCondition) -> Result<KeyReply> {
        if only_if.holds(self.visible.expires_ms(), expires_ms) {
            return self.expire(expires_ms);
        }
        let is_persist = expires_ms.is_none() && only_if == ExpiryCondition::Expires;
        let KeyEntities { value, map, .. } = self.entities;
        if is_persist && value.binding().or(map.binding()).is_none() {
            // A part of the key may expire, or another node may set a lifetime now.
            self.expire(None)?;
        }
        Ok(KeyReply::Nothing)
    }

    /// Sets or deletes fields. The result is the number of those that it creates or deletes.
    fn change_fields(
        &mut self,
        changes: &BTreeMap<String, Option<FieldValue>>,
    ) -> Result<KeyReply> {
        let (count, deletes_nothing) = self.write_map(|map| {
            let is_changed =
                |(name, value): &(&String, &Option<_>)| map.get(name).is_some() != value.is_some();
            let count = changes.iter().filter(is_changed).count();
            let deletes_nothing = count == 0 && changes.values().all(Option::is_none);
            (map.change(changes), (count, deletes_nothing))
        })?;
        if !deletes_nothing {
            self.clear(Some(KeyType::Hash))?;
        }
        Ok(KeyReply::count(count))
    }

    /// Adds to the number in a field.
    fn add_to_field(&mut self, name: &str, by: i64) -> Result<KeyReply> {
        map::check_field(name)?;
        let reply = self.write_map(|map| addition(map.add(name, by)))?;
        if matches!(reply, KeyReply::Number(_)) {
            self.clear(Some(KeyType::Hash))?;
        }
        Ok(reply)
    }

    /// Adds to a number, or counts on a counter.
    fn add(&mut self, by: i64) -> Result<KeyReply> {
        let only_counters = !self.writer.may_see(self.id, Collection::Kv);
        if only_counters || matches!(self.visible, VisibleValue::Counter(..)) {
            return self.count(by);
        }
        let reply = self.writer.write(self.id, |edit| {
            let result = kv::add(edit.entity, by, self.now_ms, edit.dot, edit.time);
            Ok(addition(result))
        })?;
        if matches!(reply, KeyReply::Number(_)) {
            self.clear(Some(KeyType::String))?;
        }
        Ok(reply)
    }

    /// Counts on a counter, up or down.
    fn count(&mut self, by: i64) -> Result<KeyReply> {
        let id = at(self.id, Collection::Counters);
        self.writer.write(&id, |edit| {
            let counter = PnCounterView::new(edit.entity, self.now_ms);
            let Ok(after) = counter.value().saturating_add(by.into()).try_into() else {
                return Ok((Vec::new(), KeyReply::NotAdded(AddError::OutOfRange)));
            };
            let cells = counter.add(by.into(), None, edit.dot, edit.time)?;
            Ok((cells, KeyReply::Number(after)))
        })
    }

    /// Changes when an existing key expires.
    fn expire(&mut self, expires_ms: Option<u64>) -> Result<KeyReply> {
        match self.visible {
            VisibleValue::Value(_) => self.writer.write(self.id, |edit| {
                let map = OrMapView::new(edit.entity);
                let mut write = map.write(edit.dot, edit.time, self.now_ms);
                Ok((write.expire(expires_ms.into()).finish(), ()))
            })?,
            VisibleValue::Map(_) => self.write_map(|map| (map.expire(expires_ms), ()))?,
            VisibleValue::Set(set) => set_commands::expire(&set.key, expires_ms, self.writer)?,
            VisibleValue::Counter(..) => {
                let id = at(self.id, Collection::Counters);
                self.writer.write(&id, |edit| {
                    let counter = PnCounterView::new(edit.entity, self.now_ms);
                    Ok((counter.expire(expires_ms.into(), edit.dot, edit.time), ()))
                })?;
            }
            VisibleValue::Nothing => return Ok(KeyReply::Nothing),
        }
        Ok(KeyReply::Done)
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

/// Returns the cells and the result of an addition. One that has failed writes nothing.
fn addition(
    result: core::result::Result<(Vec<FieldCell>, i64), AddError>,
) -> (Vec<FieldCell>, KeyReply) {
    match result {
        Ok((cells, number)) => (cells, KeyReply::Number(number)),
        Err(error) => (Vec::new(), KeyReply::NotAdded(error)),
    }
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
