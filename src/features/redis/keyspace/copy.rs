//! Writes to one key what other keys show. The target gets ordinary new writes, so it merges as if
//! a client had written them.
//!
//! A copy always takes one commit. So it is refused if it would write more than 10,000 members or 8
//! MiB of them, or delete more than fits in one commit. If two separated nodes store a result in
//! the same set, it gets the members of both.

use bytes::Bytes;
use grapevine_model::{
    EntityId,
    kv::{self, MAX_VALUE_BYTES},
    set::SetKey,
};
use grapevine_service::{
    ServiceError,
    set_commands::{self, MAX_CLEARED_MEMBERS},
};

use super::{
    KeyReply, KeyType, SetOperation,
    command::encode,
    lookup::{KeyEntities, LookupScope, VisibleValue},
    replace::KeyEdit,
};

type Result<T> = core::result::Result<T, ServiceError>;

impl KeyEdit<'_, '_, '_> {
    /// Runs [`KeyOperation::Copy`](super::KeyOperation::Copy).
    pub(super) fn copy_key(&mut self, source_id: &EntityId, replaces: bool) -> Result<KeyReply> {
        let source = KeyEntities::find(source_id, self.writer, LookupScope::Visible)?;
        let visible = source.visible(self.writer)?;
        let expires_ms = visible.expires_ms();
        let keeps_target = self.id == source_id || (!replaces && self.visible.key_type().is_some());
        match &visible {
            VisibleValue::Nothing => return Ok(KeyReply::Nothing),
            _ if keeps_target => return Ok(KeyReply::Number(0)),
            VisibleValue::Value(value) => {
                let encoded = kv::encode(value.content_type, &value.bytes, expires_ms)?;
                self.put(encoded)?;
            }
            VisibleValue::Counter(..) => {
                self.put(encode(&visible.bytes(), expires_ms)?)?;
            }
            VisibleValue::Map(map) => {
                let fields = map.fields();
                self.clear(Some(KeyType::Hash))?;
                self.write_map(|map| (map.put(&fields.collect(), expires_ms), ()))?;
            }
            VisibleValue::Set(_) => {
                let sources = std::slice::from_ref(source_id);
                self.store_combined(SetOperation::Union, sources)?;
                if expires_ms.is_some() {
                    set_commands::expire(&SetKey::new(self.id.key())?, expires_ms, self.writer)?;
                }
            }
        }
        Ok(KeyReply::Number(1))
    }

    /// Runs [`KeyOperation::CopyMember`](super::KeyOperation::CopyMember).
    pub(super) fn copy_member(&mut self, source_id: &EntityId, member: &Bytes) -> Result<KeyReply> {
        let source = KeyEntities::find(source_id, self.writer, LookupScope::Visible)?;
        let set = match source.visible(self.writer)? {
            VisibleValue::Nothing => return Ok(KeyReply::Number(0)),
            VisibleValue::Set(set) if !self.visible.has_other_type(Some(KeyType::Set)) => set,
            _ => return Ok(KeyReply::WrongType),
        };
        let entity = self.writer.entity(&set.key.member_id(member))?;
        let is_member = set.state.contains(&entity);
        if is_member {
            self.clear(Some(KeyType::Set))?;
            let target = SetKey::new(self.id.key())?;
            set_commands::add(&target, std::slice::from_ref(member), self.writer)?;
        }
        Ok(KeyReply::Number(is_member.into()))
    }

    /// Runs [`KeyOperation::StoreCombined`](super::KeyOperation::StoreCombined).
    pub(super) fn store_combined(
        &mut self,
        operation: SetOperation,
        sources: &[EntityId],
    ) -> Result<KeyReply> {
        let combined = operation.evaluate(sources.iter(), self.writer)?;
        let KeyReply::Members(members) = &combined else {
            return Ok(combined);
        };
        if members.len() as u64 > MAX_CLEARED_MEMBERS || combined.bytes() > MAX_VALUE_BYTES {
            return Err(sets_too_large());
        }
        self.clear(None)?;
        set_commands::add(&SetKey::new(self.id.key())?, members, self.writer).map(KeyReply::count)
    }
}

pub(super) fn sets_too_large() -> ServiceError {
    let detail = format!(
        "this command can write {MAX_CLEARED_MEMBERS} members with {MAX_VALUE_BYTES} bytes, and \
         delete as many; for larger sets, use SSCAN, SADD and DEL"
    );
    ServiceError::too_large(None, detail)
}
