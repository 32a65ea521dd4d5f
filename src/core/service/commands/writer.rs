//! Makes the writes of one command.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use grapevine_crdt::{Entity, Fence, FieldCell, FieldKey, Value};
use grapevine_model::{Collection, EntityId, Grant, map::MapEdit, register_cell, set::SetKey};
use grapevine_store::{BatchWriter, Edit, Rows, read_entity};

use crate::{ServiceError, WriteReceipt, fencing};

/// The approximate size limit for all entities that one request reads to change them. All other
/// writes wait meanwhile, because there is only one writer.
pub(super) const MAX_READ_BYTES: usize = 256 * 1_024 * 1_024;
/// The approximate size of a cell without its value.
const MIN_CELL_BYTES: usize = 64;

/// The data that all writes of one request share.
#[derive(Clone, Debug, Default)]
pub struct RequestContext {
    /// The time of the request (milliseconds since 1970).
    pub now_ms: u64,
    /// The region of the node that got the request, for values that depend on one.
    pub region: Option<Arc<str>>,
    /// A short digest of the access token.
    pub writer: [u8; 2],
    /// The only collection that the access token allows, if it is limited to one.
    pub only: Option<Collection>,
    /// The access token, if the request has one.
    pub grant: Option<Arc<Grant>>,
    /// The rest of the cluster, if it has a layout and the request changes entities that have
    /// references.
    pub others: Option<Arc<dyn OtherPartitions>>,
}

/// The access of the writer thread to the partitions of other nodes.
pub trait OtherPartitions: Debug + Send + Sync {
    /// Returns the rows of all partitions. A row that was not fetched yet reads as absent.
    fn rows(&self) -> &dyn Rows;

    /// Returns the number of rows that were read as absent for that reason. A write that misses a
    /// row is undone, and runs again after the row is fetched.
    fn missed(&self) -> usize;

    /// Refuses to use an entity whose partition has no replica.
    fn require(&self, id: &EntityId) -> Result<(), ServiceError>;

    /// Asks the coordinator to run the command of a feature with this tag on `id`, after this
    /// commit.
    fn follow_up(
        &self,
        id: &EntityId,
        tag: &str,
        command: &dyn erased_serde::Serialize,
    ) -> Result<(), ServiceError>;
}

/// Makes the writes of a command, and records which writes a node must have to show the result.
pub struct Writer<'a, 'w> {
    /// The commit that the writes are added to.
    pub batch: BatchWriter<'a, 'w>,
    /// The request.
    pub context: &'a RequestContext,
    /// The lease that the client holds, if the write names one.
    pub fence: Option<Fence>,
    /// The approximate size of the entities that were read, in bytes.
    pub read_bytes: usize,
    pub(super) written: Vec<WriteReceipt>,
    /// True if the command is a part of a transaction, so it cannot continue in another commit.
    pub(super) is_in_transaction: bool,
    /// The number of members of the sets that were deleted.
    pub(super) cleared_members: u64,
    /// The sets that had too many members to be deleted, each with the number of those that have
    /// not expired.
    pub(super) large_sets: BTreeMap<SetKey, u64>,
    /// The error for a deletion of expired data. Its write stays, because a renewal may arrive.
    pub(super) not_found: Option<ServiceError>,
}

/// Refuses a write under a lease that has a later holder, and remembers the holder for all keys.
pub(super) fn check_holder(
    fence: &Fence,
    batch: &mut BatchWriter<'_, '_>,
) -> Result<(), ServiceError> {
    let id = EntityId::new(Collection::Fences, fence.lease.clone());
    let id = id.map_err(|error| ServiceError::key("lease", error))?;
    let remember = |edit: Edit<'_>| {
        fencing::check(Some(fence), edit.entity)?;
        let is_known = edit.entity.fence() == Some(fence);
        let nothing = Value::Bytes(Vec::new());
        let field = FieldKey::Register(String::new());
        let cell = register_cell(field, nothing, edit.dot, edit.time);
        let cells = (!is_known).then_some(cell).into_iter().collect();
        Ok::<_, ServiceError>((cells, ()))
    };
    Ok(batch.write_under(Some(fence), &id, remember)?)
}

impl<'a, 'w> Writer<'a, 'w> {
    pub(super) const fn new(
        batch: BatchWriter<'a, 'w>,
        context: &'a RequestContext,
        fence: Option<Fence>,
    ) -> Self {
        Self {
            batch,
            context,
            fence,
            read_bytes: 0,
            written: Vec::new(),
            is_in_transaction: false,
            cleared_members: 0,
            large_sets: BTreeMap::new(),
            not_found: None,
        }
    }

    /// Writes the cells that `edit` returns.
    pub fn write<T>(
        &mut self,
        id: &EntityId,
        edit: impl FnOnce(&Edit<'_>) -> Result<(Vec<FieldCell>, T), ServiceError>,
    ) -> Result<T, ServiceError> {
        self.check_reads()?;
        let (read_bytes, now_ms) = (&mut self.read_bytes, self.context.now_ms);
        let (fence, others) = (self.fence.as_ref(), self.context.others.as_deref());
        let (value, written) = self.batch.write_under(fence, id, |context| {
            let rows = others.map_or(context.rows, OtherPartitions::rows);
            let context = Edit { rows, ..context };
            *read_bytes += bytes_of(context.entity);
            fencing::check(fence, context.entity)?;
            let (mut cells, value) = edit(&context)?;
            if fence > context.entity.fence() && id.collection() == Collection::Maps {
                cells = map_edit(&context, now_ms).whole(&cells);
            }
            let written = WriteReceipt::new(id, &context, &cells);
            Ok::<_, ServiceError>((cells, (value, written)))
        })?;
        self.written.push(written);
        Ok(value)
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
        let limit = self.context.grant.as_deref().and_then(Grant::limit);
        limit.is_none_or(|limit| limit.allows(id))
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

/// Returns the approximate size of an entity in bytes.
#[must_use]
pub fn bytes_of(entity: &Entity) -> usize {
    MIN_CELL_BYTES * entity.fields().len() + entity.value_bytes()
}

/// Converts `edit` into a write to a map.
#[must_use]
pub fn map_edit<'a>(edit: &Edit<'a>, now_ms: u64) -> MapEdit<'a> {
    MapEdit::new(edit.entity, edit.dot, edit.time, now_ms)
}
