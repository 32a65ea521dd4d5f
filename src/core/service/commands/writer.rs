//! Makes the writes of one command.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_contacts::{Region, add_author, trash::Deletion};
use grapevine_crdt::{Entity, Fence, FieldCell, FieldKey, Value};
use grapevine_model::{Collection, EntityId, Grant, register_cell, set::SetKey};
use grapevine_store::{BatchWriter, Edit, Rows, read_entity};

use super::{
    ContactCommand, ContactStep, Write, arrivals::Arrival, cards::assign_current_groups,
    maps::write_of, replica::OtherPartitions,
};
use crate::{Preconditions, ServiceError, WriteReceipt, caller::author, fencing};

/// The approximate size limit for all entities that one request reads to change them. All other
/// writes wait meanwhile, because there is only one writer.
pub(super) const MAX_READ_BYTES: usize = 256 * 1_024 * 1_024;
/// The approximate size of a cell without its value.
const MIN_CELL_BYTES: usize = 64;

/// The data that all writes of one request share.
#[derive(Clone, Debug)]
pub(super) struct Context {
    /// The time of the request (milliseconds since 1970).
    pub(super) now_ms: u64,
    /// The region whose format is assumed for phone numbers without a country code.
    pub(super) region: Option<Region>,
    /// A short digest of the access token.
    pub(super) writer: [u8; 2],
    /// The only collection that the access token allows, if it is limited to one.
    pub(super) only: Option<Collection>,
    /// The access token, if the request has one.
    pub(super) grant: Option<Arc<Grant>>,
    /// The rest of the cluster, if it has a layout and the request changes contacts.
    pub(super) others: Option<Arc<OtherPartitions>>,
}

/// Makes the writes of a command, and records which writes a node must have to show the result.
pub(super) struct Writer<'c, 'b, 'a, 'w> {
    pub(super) batch: &'b mut BatchWriter<'a, 'w>,
    pub(super) context: &'c Context,
    /// The lease that the client holds, if the write names one.
    pub(super) fence: Option<Fence>,
    pub(super) written: Vec<WriteReceipt>,
    /// The approximate size of the entities that were read, in bytes.
    pub(super) read_bytes: usize,
    /// The number of members of the sets that were deleted.
    pub(super) cleared_members: u64,
    /// The sets that had too many members to be deleted, each with the number of those that have
    /// not expired.
    pub(super) large_sets: BTreeMap<SetKey, u64>,
    /// The error for a deletion of expired data. Its write stays, because a renewal may arrive.
    pub(super) not_found: Option<ServiceError>,
    /// The contacts that the command has created or brought back.
    pub(super) arrivals: Vec<Arrival>,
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

impl Writer<'_, '_, '_, '_> {
    /// Writes the cells that `edit` returns.
    pub(super) fn write<T>(
        &mut self,
        id: &EntityId,
        edit: impl FnOnce(&Edit<'_>) -> Result<(Vec<FieldCell>, T), ServiceError>,
    ) -> Result<T, ServiceError> {
        self.check_reads()?;
        let (read_bytes, now_ms) = (&mut self.read_bytes, self.context.now_ms);
        let (fence, grant) = (self.fence.as_ref(), self.context.grant.as_deref());
        let arrivals = &mut self.arrivals;
        let others = self.context.others.as_deref();
        let (value, written) = self.batch.write_under(fence, id, |context| {
            let rows = others.map_or(context.rows, |others| &others.rows);
            let context = Edit { rows, ..context };
            *read_bytes += bytes_of(context.entity);
            fencing::check(fence, context.entity)?;
            let (mut cells, value) = edit(&context)?;
            if fence > context.entity.fence() && id.collection() == Collection::Maps {
                cells = write_of(&context, now_ms).whole(&cells);
            }
            if id.collection() == Collection::Contacts {
                assign_current_groups(&context, &mut cells)?;
                if !cells.is_empty() && !context.entity.is_visible() {
                    let deletion = Deletion::from_entity(context.entity);
                    arrivals.push(Arrival {
                        id: id.clone(),
                        was_merged: deletion.is_some_and(|it| it.merged_into.is_some()),
                    });
                }
                if let Some(grant) = grant {
                    add_author(context.entity, &mut cells, &author(grant));
                }
            }
            let written = WriteReceipt::new(id, &context, &cells);
            Ok::<_, ServiceError>((cells, (value, written)))
        })?;
        self.written.push(written);
        Ok(value)
    }

    /// Reads an entity, with the changes of the writes so far.
    pub(super) fn entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.check_reads()?;
        let entity = self.batch.entity(id)?;
        self.read_bytes += bytes_of(&entity);
        Ok(entity)
    }

    /// Returns the rows of all partitions. With a layout, they lack the changes of this commit, and
    /// the partitions that have no replica.
    pub(super) fn all_rows(&self) -> &dyn Rows {
        match &self.context.others {
            Some(others) => &others.rows,
            None => self.batch.rows(),
        }
    }

    /// Like [`Self::entity`], for an entity that may be in another partition than that of the
    /// write.
    pub(super) fn other_entity(&mut self, id: &EntityId) -> Result<Entity, ServiceError> {
        let Some(others) = &self.context.others else {
            return self.entity(id);
        };
        let entity = read_entity(&others.rows, id)?;
        others.rows.require(id)?;
        Ok(entity.unwrap_or_default())
    }

    /// Changes another contact: in this commit, or with a layout after it.
    pub(super) fn then(&mut self, id: &EntityId, step: ContactStep) -> Result<(), ServiceError> {
        let Some(others) = &self.context.others else {
            return step.run(id, self);
        };
        others.push(Write {
            id: id.clone(),
            command: ContactCommand::Step(step).into(),
            preconditions: Preconditions::default(),
        });
        Ok(())
    }

    /// Returns true if the access token is not limited to other entities.
    pub(super) fn may_write(&self, id: &EntityId) -> bool {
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
pub(super) fn bytes_of(entity: &Entity) -> usize {
    MIN_CELL_BYTES * entity.fields().len() + entity.value_bytes()
}
