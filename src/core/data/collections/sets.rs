//! Sets: each member is an entity of its own.

pub(crate) mod clean_up;
pub mod commands;
pub(crate) mod members;
pub(crate) mod reads;
pub(crate) mod sample;

use std::collections::BTreeSet;

use grapevine_api::{EditBody, MAX_MEMBERS_PER_WRITE, SetPatch, WriteBody};
use grapevine_crdt::raw::{Deadline, Entity, OrMapView};
use grapevine_model::{
    EntityId, EntityVersion, IdempotencyKey,
    set::{self, Member, SetKey, member_of_json},
};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    ChangeFormat, CollectionType, Command, CommandWriter, Comparison, EntityOperation, Lifetime,
    RawChange, RecoverCommand, ServiceError, SetCommand,
    offline::parse::not_mergeable,
    raw_change,
    write::grammar::{required, take_lifetime, take_patch, unknown},
};

/// The rules of the collection `sets`.
pub(super) struct Sets;

impl CollectionType for Sets {
    fn read_write(
        &self,
        body: &mut WriteBody,
        _: Option<IdempotencyKey>,
        now_ms: u64,
    ) -> Result<Option<(EntityId, Command)>, ServiceError> {
        let (id, command) = parse_write(body, now_ms)?;
        Ok(Some((id, command.into())))
    }

    /// Returns the operation for the first member that the edit names.
    fn read_edit(&self, _: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
        if matches!(&*body.write.op, "put" | "delete") {
            return Err(not_mergeable(
                "change a whole set; use patch for its members, or /v1/batch",
            ));
        }
        if let (
            _,
            SetCommand::Patch {
                key, add, remove, ..
            },
        ) = parse_write(&mut body.write, 0)?
        {
            if let Some(member) = remove.first() {
                return Ok((key.member_id(member), set::offline_removal()));
            }
            if let Some(member) = add.first() {
                return Ok((key.member_id(member), set::offline_addition(&key, member)));
            }
        }
        Err(ServiceError::invalid(
            "patch",
            "patch must add or remove a member",
        ))
    }

    fn change(&self, id: &EntityId, entity: &Entity, _: &ChangeFormat<'_>) -> Option<RawChange> {
        let member = Member::read(id.key(), entity)?;
        let version = EntityVersion::from_entity(entity).to_text();
        let value = Some(json!({ "member": member.to_json(), "version": version }));
        Some(RawChange {
            key: member.set,
            deleted: !member.is_in,
            ..raw_change(id, value)
        })
    }

    /// Both members have the deadlines of their sets among their cells.
    fn compare(
        &self,
        _: &EntityId,
        backup: &Entity,
        current: &Entity,
        now_ms: u64,
    ) -> Option<Comparison> {
        let is_member = |entity| OrMapView::new(entity).deadline(now_ms).map(drop);
        let has_data = OrMapView::new(backup).has_data();
        has_data.then(|| Comparison::new(is_member(backup), is_member(current)))
    }

    /// Adds the member `id` to its set. An absent set gets the deadline that the member had.
    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let set = SetKey::new(id.display_key())?;
        let is_absent = commands::state(&set, writer)?.size() == 0;
        let member = Member::read(id.key(), &command.backup).and_then(|member| member.bytes);
        commands::add(&set, member.as_slice(), writer)?;
        match OrMapView::new(&command.backup).deadline(writer.context.now_ms) {
            Some(Deadline::At(at_ms)) if is_absent => commands::expire(&set, Some(at_ms), writer),
            Some(Deadline::At(_) | Deadline::Never) | None => Ok(()),
        }
    }

    /// The entity with the deadlines of a set has none: these go with the last member.
    fn has_data(&self, id: &EntityId, entity: &Entity) -> bool {
        entity.is_visible() && SetKey::from_id(id).is_some_and(|set| set.id() != *id)
    }

    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        commands::remove(&SetKey::new(id.display_key())?, [id.clone()], writer).map(drop)
    }
}

/// Reads a write of a batch, or an offline edit. Lifetimes begin at `now_ms`.
fn parse_write(body: &mut WriteBody, now_ms: u64) -> Result<(EntityId, SetCommand), ServiceError> {
    let key = SetKey::new(required("key", body.key.take())?)?;
    let id = key.id();
    let command = match &*body.op.clone() {
        "put" => {
            let members = required("members", body.members.take())?;
            set_put(key, members, take_lifetime(now_ms, body)?)?
        }
        "patch" => set_patch(key, take_patch(body)?, take_lifetime(now_ms, body)?)?,
        "delete" => SetCommand::Delete(key),
        op => return Err(unknown("sets", op)),
    };
    Ok((id, command))
}

/// Returns the command that replaces the members of a set.
pub fn set_put(
    key: SetKey,
    members: Vec<Value>,
    lifetime: Lifetime,
) -> Result<SetCommand, ServiceError> {
    if !(1..=MAX_MEMBERS_PER_WRITE).contains(&members.len()) {
        let detail = format!("members must be a list of 1 to {MAX_MEMBERS_PER_WRITE} members");
        return Err(ServiceError::invalid("members", detail));
    }
    Ok(SetCommand::Put {
        key,
        members: parse_members(members)?,
        lifetime: lifetime.or_remove(),
    })
}

/// Returns the command that adds and removes members of a set.
pub fn set_patch(
    key: SetKey,
    patch: SetPatch,
    lifetime: Lifetime,
) -> Result<SetCommand, ServiceError> {
    if patch.add.len() + patch.remove.len() > MAX_MEMBERS_PER_WRITE {
        let detail = format!("add and remove may have {MAX_MEMBERS_PER_WRITE} members together");
        return Err(ServiceError::invalid("body", detail));
    }
    let add = parse_members(patch.add)?;
    let remove = parse_members(patch.remove)?;
    let removals: BTreeSet<_> = remove.iter().collect();
    if add.iter().any(|member| removals.contains(member)) {
        let detail = "a member must not be in both add and remove";
        return Err(ServiceError::invalid("remove", detail));
    }
    Ok(SetCommand::Patch {
        key,
        add,
        remove,
        lifetime,
    })
}

fn parse_members(members: Vec<Value>) -> Result<Vec<Vec<u8>>, ServiceError> {
    members
        .into_iter()
        .map(|member| Ok(member_of_json(member)?))
        .collect()
}
