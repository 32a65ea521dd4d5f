//! The collections of the core. Each has one module, with its commands, its reads, and its
//! [`CollectionType`].

pub(crate) mod counters;
pub(crate) mod kv;
pub(crate) mod maps;
pub(crate) mod sets;
pub(crate) mod topics;

use std::collections::BTreeSet;

use grapevine_api::{EditBody, WriteBody};
use grapevine_crdt::raw::{Entity, FieldCell, LwwMapView, OrMapView, Origin, VersionVector};
use grapevine_model::{Collection, EntityId, IdempotencyKey, offline_edit::MAX_EDIT_MARKER_BYTES};
use grapevine_store::{Edit, Snapshot};
use uuid::Uuid;

use crate::{
    ChangeFormat, Command, CommandWriter, Comparison, EntityOperation, Metadata, RawChange, Reader,
    RecoverCommand, ServiceError, invalid_metadata,
};

/// The rules of one collection, for the requests and the background tasks that handle all
/// collections alike.
pub trait CollectionType: Sync {
    /// Reads one write of a batch, and takes the fields that it uses out of `body`. Lifetimes begin
    /// at `now_ms`. Returns `None` if the protocol reads the writes of this collection itself.
    fn read_write(
        &self,
        _body: &mut WriteBody,
        _count_key: Option<IdempotencyKey>,
        _now_ms: u64,
    ) -> Result<Option<(EntityId, Command)>, ServiceError> {
        Ok(None)
    }

    /// Reads the offline edit `id`, and takes the fields that it uses out of `body`.
    fn read_edit(&self, id: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError>;

    /// Returns the change of an entity, with its current value; `None` if clients never see it.
    fn change(
        &self,
        id: &EntityId,
        entity: &Entity,
        format: &ChangeFormat<'_>,
    ) -> Option<RawChange>;

    /// Compares an entity of a backup with the current one. Returns `None` if the backup has only
    /// its deletion.
    fn compare(
        &self,
        id: &EntityId,
        backup: &Entity,
        current: &Entity,
        now_ms: u64,
    ) -> Option<Comparison>;

    /// Writes again what the backup in `command` shows.
    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError>;

    /// Returns what a dump needs of an entity beside its value. `local` has the system partitions.
    fn metadata(
        &self,
        _id: &EntityId,
        _entity: &Entity,
        _reader: &Reader,
        _local: &Snapshot,
    ) -> Result<Option<Metadata>, ServiceError> {
        Ok(None)
    }

    /// Writes a result of [`Self::metadata`], after the value of the entity.
    fn load_metadata(
        &self,
        _id: &EntityId,
        _metadata: Metadata,
        _writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        Err(invalid_metadata())
    }

    /// Returns true if an entity has something to purge, even if that is hidden or expired.
    fn has_data(&self, _id: &EntityId, entity: &Entity) -> bool {
        entity.cells().any(|(_, cell)| cell.bytes().is_some())
    }

    /// Deletes an entity. Unlike a client's deletion, this also erases its hidden values.
    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        writer.purge(id, |edit| {
            LwwMapView::new(edit.entity).erase(edit.dot, edit.time)
        })
    }

    /// Returns the cells that remove what had expired at `cutoff_ms`. All members have the writes
    /// in `stable`. The evicted replicas in `returning` can still bring counts. Offline clients can
    /// still edit data that was deleted after `forgotten_ms`.
    fn clean_up(
        &self,
        edit: &Edit<'_>,
        stable: &VersionVector,
        returning: &BTreeSet<Origin>,
        cutoff_ms: u64,
        _forgotten_ms: u64,
    ) -> Vec<FieldCell> {
        OrMapView::new(edit.entity).clean_up(stable, returning, cutoff_ms, edit.dot, edit.time)
    }
}

/// Returns the rules of `collection`; `None` if it belongs to a feature or to the system.
#[must_use]
pub const fn core_collection(collection: Collection) -> Option<&'static dyn CollectionType> {
    match collection {
        Collection::Kv => Some(&kv::KeyValues),
        Collection::Maps => Some(&maps::Maps),
        Collection::Sets => Some(&sets::Sets),
        Collection::Counters => Some(&counters::Counters),
        Collection::Topics => Some(&topics::Topics),
        Collection::Contacts
        | Collection::Members
        | Collection::Tokens
        | Collection::Checkpoints
        | Collection::Fences
        | Collection::IdempotencyKeys => None,
    }
}

/// Like [`CollectionType::has_data`], for key-values, maps and counters.
pub(crate) fn has_or_map_data(entity: &Entity) -> bool {
    OrMapView::new(entity).has_data() || entity.edit_marker_bytes() > MAX_EDIT_MARKER_BYTES
}

/// Like [`CollectionType::purge`], for maps and counters.
pub(crate) fn purge_or_map(
    id: &EntityId,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let now_ms = writer.context.now_ms;
    writer.purge(id, |edit| {
        OrMapView::new(edit.entity)
            .write(edit.dot, edit.time, now_ms)
            .clear()
            .finish()
    })
}
