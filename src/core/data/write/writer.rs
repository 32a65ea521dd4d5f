//! Makes the writes of one command.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::Arc,
};

use grapevine_access::CommandTimer;
use grapevine_api::SchemaError;
use grapevine_crdt::raw::{Dot, Entity, Fence, FieldCell, FieldKey};
use grapevine_model::{
    Collection, EntityId, FeatureName, Grant, Mutation, Role, Scope, SharedFolders, file,
    json_size::{MAX_ESCAPED_BYTES, adds_too_many_escapes},
    kv,
    map::{GuardChange, MAX_VALUES, MapEdit, VALUES_PER_OBJECT, adds_too_many_values},
    offline_edit::{MAX_EDIT_MARKER_BYTES, cancel_duplicates, has_stale_duplicates},
    set::SetKey,
};
use grapevine_store::{
    BatchWriter, Edit, LocalWrite, Rows, TimeUncertainty, catch_panic, read_entity,
};

use super::shared_names;
use crate::{
    FullPrefixes, RecordJudge, RecordSchemas, RequestQuotas, ServiceError, WriteReceipt,
    quota::check::MemberChange, write::fences,
};

/// The approximate size limit for all entities that one request reads to change them. All other
/// writes wait meanwhile, because there is only one writer.
pub(crate) const MAX_READ_BYTES: usize = 256 * 1_024 * 1_024;
/// The approximate size of a cell without its value.
const MIN_CELL_BYTES: usize = 64;

/// The data that all writes of one request share.
#[derive(Clone, Debug, Default)]
pub struct RequestContext {
    /// The time of the request (milliseconds since 1970).
    pub now_ms: u64,
    /// The possible error of `now_ms`.
    pub uncertainty: TimeUncertainty,
    /// The region of the node that got the request, for values that depend on one.
    pub region: Option<Arc<str>>,
    /// The time for which the idempotency key of a count is remembered, in milliseconds.
    pub idempotency_lifetime_ms: u64,
    /// Gets the prefixes whose old idempotency keys must make room.
    pub full_prefixes: Arc<FullPrefixes>,
    /// The access token, if the request has one.
    pub grant: Option<Arc<Grant>>,
    /// True if the rules of schemas for users apply to the client.
    pub is_user: bool,
    /// The quotas that the writes must meet, if there are any.
    pub quotas: Option<Arc<RequestQuotas>>,
    /// The folders that users can share.
    pub folders: Arc<SharedFolders>,
    /// The schemas that this node had when the request came.
    pub schemas: Arc<RecordSchemas>,
    /// The rest of the cluster, if it has a layout and the request changes entities that have
    /// references.
    pub others: Option<Arc<dyn OtherPartitions>>,
}

impl RequestContext {
    /// Returns the data that the client may use.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        self.grant.as_deref().map_or(&Scope::All, Grant::scope)
    }

    /// Returns the rules for the client's writes to `id`. Only guards and maps with a schema have
    /// any.
    pub fn judge<'a>(&'a self, id: &'a EntityId) -> Result<RecordJudge<'a>, ServiceError> {
        RecordJudge::new(
            &self.schemas,
            &self.folders,
            id,
            self.grant.as_deref(),
            self.is_user,
            self.now_ms,
        )
    }
}

/// The access of the writer thread to the partitions of other nodes.
pub trait OtherPartitions: Debug + Send + Sync {
    /// Returns the rows of all partitions. A row that was not fetched yet reads as absent. The
    /// write is then undone, and runs again after the row is fetched.
    fn rows(&self) -> &dyn Rows;

    /// Refuses to use an entity whose partition has no replica.
    fn require(&self, id: &EntityId) -> Result<(), ServiceError>;

    /// Asks the coordinator to run a command of `feature` on `id`, after this commit.
    fn follow_up(
        &self,
        id: &EntityId,
        feature: FeatureName,
        command: &dyn erased_serde::Serialize,
    ) -> Result<(), ServiceError>;
}

/// Makes the writes of a command, and records which writes a node must have to show the result.
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub struct CommandWriter<'a, 'w> {
    /// The commit that the writes are added to.
    pub batch: BatchWriter<'a, 'w>,
    /// The time, the rights and the limits that all writes of the request share.
    pub context: &'a RequestContext,
    /// The lease that the client holds, if the write names one.
    pub fence: Option<Fence>,
    /// The approximate size of the entities that were read, in bytes.
    pub read_bytes: usize,
    /// True if the command has found that its request, with its idempotency key, was made before.
    pub is_replay: bool,
    /// True if an admin restores a value from a backup or a dump. It can replace a part of a file,
    /// and its JSON has no limit.
    pub(crate) is_recovery: bool,
    pub(crate) written: Vec<WriteReceipt>,
    /// True if the command has written a value, so it is more than a deletion.
    writes_values: bool,
    /// True if the command is a part of a transaction, so it cannot continue in another commit.
    pub(crate) is_in_transaction: bool,
    /// The errors that the last edit of a transaction has added to its record.
    pub(crate) deferred_errors: BTreeSet<SchemaError>,
    /// The entities of a transaction that had no data before it.
    pub(crate) new_records: BTreeSet<EntityId>,
    /// The number of members of the sets that were deleted.
    pub(crate) cleared_members: u64,
    /// The sets that had too many members to be deleted, each with the number of those that have
    /// not expired.
    pub(crate) large_sets: BTreeMap<SetKey, u64>,
    pub(crate) timer: CommandTimer,
}

impl<'a, 'w> CommandWriter<'a, 'w> {
    pub(crate) fn new(
        batch: BatchWriter<'a, 'w>,
        context: &'a RequestContext,
        fence: Option<Fence>,
    ) -> Self {
        Self {
            batch,
            context,
            fence,
            read_bytes: 0,
            is_replay: false,
            is_recovery: false,
            written: Vec::new(),
            writes_values: false,
            is_in_transaction: false,
            deferred_errors: BTreeSet::new(),
            new_records: BTreeSet::new(),
            cleared_members: 0,
            large_sets: BTreeMap::new(),
            timer: CommandTimer::default(),
        }
    }

    /// Writes the cells that `edit` returns.
    pub fn write<M: Into<Mutation>, T>(
        &mut self,
        id: &EntityId,
        edit: impl FnOnce(&Edit<'_>) -> Result<(M, T), ServiceError>,
    ) -> Result<T, ServiceError> {
        let (write, fence) = self.begin_fenced(id)?;
        let (cells, value) = catch_panic(|| edit(&write.edit(self.all_rows())))??;
        let mutation = self.admit(&write, cells.into(), fence)?;
        let guard = (!mutation.is_empty() && self.context.folders.is_guard(id)).then(|| {
            let Edit { entity, dot, .. } = write.edit(self.batch.rows());
            (entity.clone(), dot)
        });
        self.finish(write, mutation)?;
        if let Some((before, dot)) = guard {
            self.correct_guard(id, &before, dot)?;
        }
        Ok(value)
    }

    /// Takes back the roles that the write `dot` has given without naming them. This looks only at
    /// its result, so it holds for each command and protocol.
    fn correct_guard(
        &mut self,
        id: &EntityId,
        before: &Entity,
        dot: Dot,
    ) -> Result<(), ServiceError> {
        let now_ms = self.context.now_ms;
        let after = self.batch.entity(id)?;
        let Some(change) = catch_panic(|| GuardChange::new(before, &after, dot, now_ms))? else {
            return Ok(());
        };
        self.write_guard(id, |edit| map_edit(edit, now_ms).correct_guard(&change))
    }

    /// Makes a write of the node itself to a guard, unless it has no cells.
    pub(crate) fn write_guard(
        &mut self,
        id: &EntityId,
        edit: impl FnOnce(&Edit<'_>) -> Vec<FieldCell>,
    ) -> Result<(), ServiceError> {
        let write = self.batch.begin(id)?;
        let cells = catch_panic(|| edit(&write.edit(self.batch.rows())))?;
        if cells.is_empty() {
            return Ok(());
        }
        self.finish(write, cells.into())
    }

    /// Begins a write that the client's lease, or its lack of one, allows. Also returns its fence.
    fn begin_fenced<'i>(
        &mut self,
        id: &'i EntityId,
    ) -> Result<(LocalWrite<'i>, Option<Fence>), ServiceError> {
        let fence = self.holder_fence(id)?;
        let write = self.begin(id)?;
        let edit = write.edit(self.batch.rows());
        // A binding can arrive from an absent node after an admin has unbound its key.
        if let Some(binding) = edit.entity.binding() {
            let epoch = fences::min_epoch(edit.rows, id, binding)?;
            if binding.epoch < epoch {
                self.unbind(id, epoch)?;
                // Only the write of the client has a receipt.
                self.written.pop();
                return self.begin_fenced(id);
            }
        }
        fences::check(fence.as_ref(), edit.entity)?;
        Ok((write, fence))
    }

    /// Applies the rules that hold for every command, and returns the mutation to store.
    fn admit(
        &self,
        write: &LocalWrite<'_>,
        mut cells: Mutation,
        fence: Option<Fence>,
    ) -> Result<Mutation, ServiceError> {
        let request = self.context;
        let id = write.id();
        let edit = write.edit(self.batch.rows());
        let is_map = id.collection() == Collection::Maps;
        catch_panic(|| {
            let is_immutable = file::is_part(id) && !self.is_recovery;
            if is_immutable && file::changes_part(edit.entity, &cells, request.now_ms) {
                let detail = "a part of a file never changes; attach a new file instead";
                return Err(ServiceError::conflict(None, detail));
            }
            if is_map && !self.is_recovery && adds_too_many_escapes(edit.entity, &cells) {
                let detail = format!(
                    "the map would have more than {MAX_ESCAPED_BYTES} bytes as JSON; use a file"
                );
                return Err(ServiceError::too_large(None, detail));
            }
            let scope = request.scope();
            if scope.is_limited() {
                shared_names::check(id, &edit, &cells, scope, &request.schemas, request.now_ms)?;
                check_value_count(id, edit.entity, &cells)?;
            }
            if is_map && fence.as_ref() > edit.entity.fence() {
                cells = whole_map(id, cells.after(edit.entity), &edit, request).into();
            } else if is_map {
                for mark in file::release_marks(edit.entity, &cells, edit.dot, edit.time) {
                    cells.push(mark);
                }
            }
            Ok(cells.under(fence))
        })?
    }

    /// Cancels the stale duplicates of offline edits, so that the next edit does not build on one.
    pub(crate) fn cancel_duplicates(&mut self, id: &EntityId) -> Result<(), ServiceError> {
        if !has_stale_duplicates(id.collection(), &self.batch.entity(id)?) {
            return Ok(());
        }
        self.write(id, |edit| {
            Ok((
                cancel_duplicates(id.collection(), edit.entity, edit.dot),
                (),
            ))
        })
    }

    /// Returns the fence of the client's lease, in the current epoch of `id`.
    fn holder_fence(&self, id: &EntityId) -> Result<Option<Fence>, ServiceError> {
        let Some(holder) = &self.fence else {
            return Ok(None);
        };
        let min_epoch = fences::min_epoch(self.batch.rows(), id, holder)?;
        Ok(Some(
            holder.in_epoch(self.batch.entity(id)?.epoch().max(min_epoch)),
        ))
    }

    /// Writes a key-value or a map again without a lease, in `min_epoch` or later.
    pub(crate) fn unbind(&mut self, id: &EntityId, min_epoch: u64) -> Result<(), ServiceError> {
        let context = self.context;
        self.replace(id, min_epoch, |edit| whole_key(id, edit, context))
    }

    /// Deletes an entity for a purge, with the cells that `deletion` returns. It needs no lease.
    pub(crate) fn purge(
        &mut self,
        id: &EntityId,
        deletion: impl FnOnce(&Edit<'_>) -> Vec<FieldCell>,
    ) -> Result<(), ServiceError> {
        let entity = self.entity(id)?;
        // A new epoch also drops the edit markers, so that the key accepts offline edits again.
        if entity.binding().is_some() || entity.edit_marker_bytes() > MAX_EDIT_MARKER_BYTES {
            self.unbind(id, self.context.now_ms)?;
        }
        self.write(id, |edit| Ok((deletion(edit), ())))
    }

    /// Replaces an entity on all nodes by the cells that `edit` returns. They are written in a new
    /// epoch, so they also replace the writes that this node has not received.
    pub(crate) fn replace(
        &mut self,
        id: &EntityId,
        min_epoch: u64,
        edit: impl FnOnce(&Edit<'_>) -> Result<Vec<FieldCell>, ServiceError>,
    ) -> Result<(), ServiceError> {
        let epoch = self.batch.entity(id)?.epoch().saturating_add(1);
        let fence = Fence::unbound(epoch.max(min_epoch));
        let write = self.begin(id)?;
        let cells = catch_panic(|| edit(&write.edit(self.batch.rows())))??;
        self.finish(write, Mutation::from(cells).under(Some(fence)))
    }

    fn begin<'i>(&mut self, id: &'i EntityId) -> Result<LocalWrite<'i>, ServiceError> {
        self.check_reads()?;
        let write = self.batch.begin(id)?;
        self.read_bytes += bytes_of(write.edit(self.batch.rows()).entity);
        Ok(write)
    }

    fn finish(&mut self, write: LocalWrite<'_>, cells: Mutation) -> Result<(), ServiceError> {
        let id = write.id();
        self.writes_values |= self.context.quotas.is_some() && has_values(id, &cells);
        let receipt = WriteReceipt::new(id, &write.edit(self.batch.rows()), &cells);
        self.batch.finish(write, cells)?;
        self.written.push(receipt);
        Ok(())
    }

    /// Reads an entity, with the changes of the writes so far.
    pub fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.check_reads()?;
        let entity = self.batch.entity(id)?;
        self.read_bytes += bytes_of(&entity);
        Ok(entity)
    }

    /// Returns the rows of all partitions. With a layout, they lack the changes of this commit, and
    /// the partitions that have no replica.
    #[must_use]
    pub fn all_rows(&self) -> &dyn Rows {
        match &self.context.others {
            Some(others) => others.rows(),
            None => self.batch.rows(),
        }
    }

    /// Like [`Self::entity`], for an entity that may be in another partition than that of the
    /// write.
    pub fn other_entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        let Some(others) = &self.context.others else {
            return self.entity(id);
        };
        let entity = read_entity(others.rows(), id)?;
        others.require(id)?;
        Ok(entity.unwrap_or_default())
    }

    /// Returns true if the access token is not limited to other entities.
    #[must_use]
    pub fn may_write(&self, id: &EntityId) -> bool {
        self.context.scope().allows(Role::Write, id)
    }

    /// Refuses the writes so far if they exceed a quota. The caller must then undo them.
    /// `edit_target` is their entity, if they are an offline edit of a client.
    pub(crate) fn check_quotas(
        &mut self,
        edit_target: Option<&EntityId>,
        members: MemberChange,
    ) -> Result<(), ServiceError> {
        match &self.context.quotas {
            Some(quotas) => quotas.check(
                &mut self.batch,
                self.context,
                self.writes_values,
                edit_target,
                members,
            ),
            None => Ok(()),
        }
    }

    /// Reads these guards for a quota. They do not count as reads of the command.
    pub(crate) fn read_guards(&mut self, guards: &[EntityId]) -> Result<Vec<Entity>, ServiceError> {
        let read = |id| Ok(read_entity(self.batch.rows(), id)?.unwrap_or_default());
        guards.iter().map(read).collect()
    }

    /// Returns true if a prefix of `id` has no space for a deletion that frees nothing.
    pub(crate) fn is_prefix_exhausted(&mut self, id: &EntityId) -> bool {
        let quotas = self.context.quotas.as_ref();
        quotas.is_some_and(|quotas| quotas.is_exhausted(id, &mut self.batch))
    }

    /// Refuses another step of a command that has taken too long.
    pub fn check_time(&mut self) -> Result<(), ServiceError> {
        if self.timer.is_over(self.context.scope()) {
            return Err(ServiceError::too_slow());
        }
        Ok(())
    }

    fn check_reads(&self) -> Result<(), ServiceError> {
        if self.read_bytes >= MAX_READ_BYTES {
            let detail =
                "the entities that this changes are too large together; change fewer at a time";
            return Err(ServiceError::too_large(None, detail));
        }
        Ok(())
    }
}

/// Refuses a write after which each read of its map would take too much memory.
fn check_value_count(
    id: &EntityId,
    entity: &Entity,
    cells: &[FieldCell],
) -> Result<(), ServiceError> {
    if id.collection() == Collection::Maps && adds_too_many_values(entity, cells) {
        let detail = format!(
            "the map would have more than {MAX_VALUES} JSON values (an object counts as \
             {VALUES_PER_OBJECT}); use several maps"
        );
        return Err(ServiceError::too_large(None, detail));
    }
    Ok(())
}

/// Returns true if a write stores data of a user. The removal of a contact only stores its author.
fn has_values(id: &EntityId, cells: &[FieldCell]) -> bool {
    let is_removal = |change: &FieldCell| matches!(change.field, FieldKey::Removal(_));
    id.collection().is_of_users()
        && cells.iter().any(|change| change.cell.bytes().is_some())
        && !cells.iter().any(is_removal)
}

/// Returns the cells that write the key-value or the map `id` again, as it is.
pub(crate) fn whole_key(
    id: &EntityId,
    edit: &Edit<'_>,
    context: &RequestContext,
) -> Result<Vec<FieldCell>, ServiceError> {
    Ok(if id.collection() == Collection::Maps {
        whole_map(id, edit.entity, edit, context)
    } else {
        kv::whole(edit.entity, context.now_ms, edit.dot, edit.time)?
    })
}

/// Returns the cells of `edit` that write what `map` shows into an empty entity.
fn whole_map(
    id: &EntityId,
    map: &Entity,
    edit: &Edit<'_>,
    context: &RequestContext,
) -> Vec<FieldCell> {
    let map = context.folders.visible(id, map, context.now_ms);
    MapEdit::new(&map, edit.dot, edit.time, context.now_ms).whole()
}

/// Returns the approximate size of an entity in bytes.
#[must_use]
pub fn bytes_of(entity: &Entity) -> usize {
    MIN_CELL_BYTES * entity.field_count() + entity.value_bytes()
}

/// Converts `edit` into a write to a map.
pub(crate) fn map_edit<'a>(edit: &Edit<'a>, now_ms: u64) -> MapEdit<'a> {
    MapEdit::new(edit.entity, edit.dot, edit.time, now_ms)
}
