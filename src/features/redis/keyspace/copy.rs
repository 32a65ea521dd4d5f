//! Writes to one key what other keys show. The target gets ordinary new writes, so it merges as if a
//! client had written them.

use bytes::Bytes;
use grapevine_model::{
    Collection, EntityId,
    kv::{self, MAX_VALUE_BYTES},
    set::SetKey,
};
use grapevine_service::{
    ServiceError, Writer,
    commands::sets::{self, MAX_CLEARED_MEMBERS},
    map_edit,
};

use super::{
    KeyReply, KeyType, SetOperation,
    command::encode,
    lookup::{KeyEntities, LookupScope, VisibleValue, at},
    replace::put,
};

type Result<T> = core::result::Result<T, ServiceError>;

/// Runs [`KeyOperation::Copy`](super::KeyOperation::Copy).
pub(super) fn copy_key(
    id: &EntityId,
    (source_id, replaces): (&EntityId, bool),
    target: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let source = KeyEntities::find(source_id, writer, LookupScope::Visible)?;
    let visible = source.visible();
    let expires_ms = visible.expires_ms();
    let keeps_target = id == source_id || (!replaces && target.visible().key_type().is_some());
    match &visible {
        VisibleValue::Nothing => return Ok(KeyReply::Nothing),
        _ if keeps_target => return Ok(KeyReply::Number(0)),
        VisibleValue::Value(value) => {
            let encoded = kv::encode(value.content_type, &value.bytes, expires_ms)?;
            put(id, encoded, target, writer)?;
        }
        VisibleValue::Counter(..) => {
            put(id, encode(&visible.bytes(), expires_ms)?, target, writer)?;
        }
        VisibleValue::Map(map) => {
            let fields = map.fields().map(|(name, it)| (name.to_owned(), Some(it)));
            target.clear(id, Some(KeyType::Hash), writer)?;
            writer.write(&at(id, Collection::Maps), |edit| {
                let write = map_edit(edit, target.now_ms());
                Ok((write.put(&fields.collect(), expires_ms), ()))
            })?;
        }
        VisibleValue::Set(_) => {
            let sources = std::slice::from_ref(source_id);
            store_combined(id, (SetOperation::Union, sources), target, writer)?;
            if expires_ms.is_some() {
                sets::expire(&SetKey::new(id.key())?, expires_ms, writer)?;
            }
        }
    }
    Ok(KeyReply::Number(1))
}

/// Runs [`KeyOperation::CopyMember`](super::KeyOperation::CopyMember).
pub(super) fn copy_member(
    id: &EntityId,
    (source_id, member): (&EntityId, &Bytes),
    target: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let source = KeyEntities::find(source_id, writer, LookupScope::Visible)?;
    let set = match source.visible() {
        VisibleValue::Nothing => return Ok(KeyReply::Number(0)),
        VisibleValue::Set(set) if !target.visible().has_other_type(Some(KeyType::Set)) => set,
        _ => return Ok(KeyReply::WrongType),
    };
    let entity = writer.entity(&set.key.member_id(member))?;
    let is_member = set.state.contains(&entity);
    if is_member {
        target.clear(id, Some(KeyType::Set), writer)?;
        sets::add(
            &SetKey::new(id.key())?,
            std::slice::from_ref(member),
            writer,
        )?;
    }
    Ok(KeyReply::Number(is_member.into()))
}

/// Runs [`KeyOperation::StoreCombined`](super::KeyOperation::StoreCombined).
pub(super) fn store_combined(
    id: &EntityId,
    (operation, sources): (SetOperation, &[EntityId]),
    target: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<KeyReply> {
    let combined = operation.evaluate(sources.iter(), writer)?;
    let KeyReply::Members(members) = &combined else {
        return Ok(combined);
    };
    if members.len() as u64 > MAX_CLEARED_MEMBERS || combined.bytes() > MAX_VALUE_BYTES {
        return Err(sets_too_large());
    }
    target.clear(id, None, writer)?;
    sets::add(&SetKey::new(id.key())?, members, writer).map(KeyReply::count)
}

pub(super) fn sets_too_large() -> ServiceError {
    let detail = format!(
        "this command can write {MAX_CLEARED_MEMBERS} members with {MAX_VALUE_BYTES} bytes, and \
         delete as many; for larger sets, use SSCAN, SADD and DEL"
    );
    ServiceError::too_large(None, detail)
}
