//! The hooks that the core calls for contacts.

use std::sync::Arc;

use grapevine_api::EditBody;
use grapevine_contacts_model::{
    Conflict, IndexList, conflicts::conflicts, membership::MembershipChange, offline, read_contact,
    recovery,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, FeatureName, OfflineOperation};
use grapevine_service::{
    ChangeFormat, CollectionType, CommandWriter, Comparison, EntityOperation, Feature,
    FeatureCollection, FeatureCommand, HintedChange, Metadata, OfflineCommand, Preconditions,
    RawChange, Reader, RecoverCommand, Reply, ServiceError, Write, cbor, raw_change,
};
use grapevine_store::{Rows, Snapshot, StoreError};
use serde_json::json;
use uuid::Uuid;

use crate::{
    commands::{
        ContactCommand, ContactReply, ContactWriter, assign_groups_at, assign_stale_groups,
        former_names_since, membership_writes, stamp,
    },
    grammar,
    search::{has_rows, merged_into, renamed_groups},
};

/// The client of an edit that arrives within this time was online, and knew of earlier renames of
/// groups (milliseconds).
const MAX_ONLINE_DELAY_MS: u64 = 10_000;

/// The hooks of the address book, for the service.
pub const FEATURE: &dyn Feature = &Hooks;

#[derive(Debug)]
struct Hooks;

impl Feature for Hooks {
    fn name(&self) -> FeatureName {
        FeatureName::Contacts
    }

    fn decode_command(&self, bytes: &[u8]) -> Result<Arc<dyn FeatureCommand>, ServiceError> {
        Ok(Arc::new(cbor::decode::<ContactCommand>(bytes)?))
    }

    fn decode_reply(&self, bytes: &[u8]) -> Option<Reply> {
        cbor::decode::<ContactReply>(bytes).ok().map(Reply::from)
    }

    fn collection(&self, collection: Collection) -> Option<&'static dyn FeatureCollection> {
        (collection == Collection::Contacts).then_some(&Self)
    }
}

impl CollectionType for Hooks {
    fn read_edit(&self, id: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
        grammar::read_edit(id, body)
    }

    fn change(&self, id: &EntityId, entity: &Entity, _: &ChangeFormat<'_>) -> Option<RawChange> {
        let value = read_contact(id.key(), entity).map(|contact| json!(contact));
        Some(raw_change(id, value))
    }

    fn compare(
        &self,
        _: &EntityId,
        backup: &Entity,
        current: &Entity,
        _: u64,
    ) -> Option<Comparison> {
        Comparison::without_deadlines(backup, current, recovery::shows_same(backup, current))
    }

    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let written = ContactWriter::scope(writer, |writer| {
            // The trash may have a newer version. This puts it into the history of the contact.
            writer.restore(id)?;
            writer.write(id, |edit| {
                let mut cells = recovery::recover(edit.entity, &command.backup, stamp(edit, None));
                assign_stale_groups(edit, &mut cells)?;
                Ok((cells, Reply::Done))
            })
        });
        written.map(drop)
    }

    fn metadata(
        &self,
        _: &EntityId,
        entity: &Entity,
        _: &Reader,
        _: &Snapshot,
    ) -> Result<Option<Metadata>, ServiceError> {
        Ok(entity
            .is_visible()
            .then(|| Metadata::from_attributes(recovery::metadata(entity))))
    }

    fn load_metadata(
        &self,
        id: &EntityId,
        metadata: Metadata,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        if let Metadata::Card(data) = metadata {
            let command = Arc::new(ContactCommand::PutCardData(data));
            return command.run(id, &Preconditions::default(), writer).map(drop);
        }
        let attributes = metadata.into_attributes()?;
        writer.write(id, |edit| {
            Ok((
                recovery::load_metadata(edit.entity, attributes, stamp(edit, None)),
                (),
            ))
        })
    }
}

impl FeatureCollection for Hooks {
    fn conflicts(&self, entity: &Entity) -> Option<Vec<Conflict>> {
        entity.is_visible().then(|| conflicts(entity))
    }

    fn merge_offline(
        &self,
        command: &OfflineCommand,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let context = writer.context;
        let time = command.requested_time;
        let was_online = context.now_ms.saturating_sub(time.unix_ms()) <= MAX_ONLINE_DELAY_MS;
        let since = if was_online {
            time
        } else {
            former_names_since(time)
        };
        ContactWriter::scope(writer, |writer| {
            let reply = writer.write(id, |edit| {
                let (cells, reply) = command.merge(edit, context, None, |cells| {
                    Ok(assign_groups_at(edit, cells.cells_mut(), since)?)
                })?;
                Ok((cells.into_cells(), reply))
            })?;
            command.note_written(&reply);
            Ok(reply)
        })
    }

    fn read_hint(
        &self,
        id: Uuid,
        change: &HintedChange,
    ) -> Result<Arc<dyn OfflineOperation>, String> {
        let operation = match change {
            HintedChange::Create(draft, request) => {
                let request = request.unwrap_or_else(|| blake3::hash(id.as_bytes()).into());
                let draft = draft.deserialized().ok();
                draft.map(|draft| offline::creation(draft, request))
            }
            HintedChange::Upsert(draft) => draft.deserialized().ok().map(offline::upsert),
            HintedChange::Patch(patch) => offline::hinted_patch(patch),
            HintedChange::Put(_) | HintedChange::Delete => None,
        };
        operation.ok_or_else(|| "the change of the contact cannot be read".to_owned())
    }

    /// A person who was merged into another contact is not missing, and would become a duplicate
    /// again.
    fn is_replaced(&self, rows: &dyn Rows, id: &EntityId) -> Result<bool, StoreError> {
        Ok(merged_into(rows, id.key())?.is_some())
    }

    fn read_ahead(&self, rows: &dyn Rows) {
        let _speculative = has_rows(rows, IndexList::Merged);
    }

    /// Each member keeps the name of its group. These writes give all members of renamed and
    /// restored groups the present names.
    fn outdated_copies(&self, rows: &dyn Rows) -> Result<Vec<Write>, ServiceError> {
        let mut writes = Vec::new();
        for group in renamed_groups(rows)? {
            let change = MembershipChange::Rename(group.name);
            writes.extend(membership_writes(&group.id, group.members, &change)?);
        }
        Ok(writes)
    }
}
