//! An edit that a client made offline, as a command.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    fmt::Debug,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Timestamp, Value as CellValue};
use grapevine_model::{
    EditOutcome, EntityId, EntityVersion, Frontier, Horizon, MergeContext, Mutation, OfflineEdit,
    StoreHooks,
    map::retain_visible_roles,
    offline_edit::writes_of,
    set::{self, SetKey},
};
use grapevine_store::{Edit, PrefetchedEntity, Snapshot};
use grapevine_util::mutex::lock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    CommandWriter, HintEdit, Reply, RequestContext, ServiceError, TransactionEdit,
    collections::sets::commands,
    idempotency::keyed_request::{KeyScope, KeyedCount, Lookup},
    schemas::judge::OfflineFacts,
};

/// An edit that merges as if a replica had made it at the time `requested_time`. [`MergeContext`]
/// explains the times.
#[derive(Clone, Debug)]
pub struct OfflineCommand {
    /// The change of the client, with its time and the version that it had read.
    pub edit: OfflineEdit,
    /// The same edit, for another node.
    pub source: EditSource,
    /// The time of the edit by the clock of the node that got it.
    pub requested_time: Timestamp,
    /// The time of the first request that has carried the edit, by the same clock.
    pub first_sent: Timestamp,
    /// The writes of its partition that may be garbage-collected, with their edit markers.
    pub forgotten: Frontier,
    /// The time from which nodes refuse the edit when the client sends it again.
    pub until: Timestamp,
    /// The writes of the earlier edits of this request to the same entity. The client had seen
    /// them.
    pub own: Arc<Mutex<BTreeSet<Dot>>>,
    /// The work that was done before the turn on the writer.
    pub prepared: Option<PreparedEdit>,
}

/// The part of an edit that needs neither its dot nor its time. It may be outdated.
#[derive(Clone, Debug)]
pub enum PreparedEdit {
    /// The stored entity that the edit changes.
    Update(PrefetchedEntity),
    /// The index rows of the entity that the edit creates.
    Creation(BTreeSet<Bytes>),
}

/// The form of an edit that can be sent to a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EditSource {
    /// The JSON that a client has sent.
    Client(Value),
    /// A write that a coordinator has stored as a hint.
    Hint(HintEdit),
}

/// A command as a replica receives it. The edit is read from its source again.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EncodedOfflineCommand {
    pub(crate) source: EditSource,
    is_version_trusted: bool,
    requested_time: Timestamp,
    first_sent: Timestamp,
    forgotten: Frontier,
    until: Timestamp,
    own: BTreeSet<Dot>,
}

impl From<OfflineCommand> for EncodedOfflineCommand {
    fn from(command: OfflineCommand) -> Self {
        Self {
            source: command.source,
            is_version_trusted: command.edit.is_version_trusted,
            requested_time: command.requested_time,
            first_sent: command.first_sent,
            forgotten: command.forgotten,
            until: command.until,
            own: lock(&command.own).clone(),
        }
    }
}

impl EncodedOfflineCommand {
    /// Returns the command. `edit` is what its source says.
    pub(crate) fn with_edit(self, mut edit: OfflineEdit) -> OfflineCommand {
        edit.is_version_trusted = self.is_version_trusted;
        OfflineCommand {
            edit,
            source: self.source,
            requested_time: self.requested_time,
            first_sent: self.first_sent,
            forgotten: self.forgotten,
            until: self.until,
            own: Arc::new(Mutex::new(self.own)),
            prepared: None,
        }
    }
}

/// The writes of the earlier edits of a request, as they were before one more edit.
pub(crate) struct EditDots(Arc<Mutex<BTreeSet<Dot>>>, BTreeSet<Dot>);

impl EditDots {
    /// Forgets the write of an edit that is undone. Its dot will name another write.
    pub(crate) fn restore(self) {
        *lock(&self.0) = self.1;
    }
}

impl OfflineCommand {
    /// Does the work that needs no turn on the writer.
    pub fn prepare(&mut self, snapshot: &Snapshot, hooks: &StoreHooks, context: &RequestContext) {
        self.prepared = if let Some(entity) = snapshot.prefetch_entity(&self.edit.target, hooks) {
            Some(PreparedEdit::Update(entity))
        } else {
            let index_rows = self.edit.prepare_creation(context.region.as_deref());
            index_rows.map(PreparedEdit::Creation)
        };
    }

    /// Adds the writes that a node may have forgotten. They concern only an edit of their time.
    pub fn note_horizon(&mut self, horizon: &Horizon) {
        if self.requested_time.min(self.first_sent) <= horizon.time {
            let partition = self.edit.target.partition();
            self.forgotten.join(&horizon.forgotten(partition));
        }
    }

    /// Returns what must be restored if this command is undone.
    pub(crate) fn edit_dots(&self) -> EditDots {
        EditDots(Arc::clone(&self.own), lock(&self.own).clone())
    }

    /// Returns the reply to an edit that no node could recognize if it was applied before.
    pub(crate) fn too_old(&self) -> Option<Reply> {
        (self.first_sent <= self.forgotten.rank.time())
            .then(|| without_version(EditOutcome::TooOld))
    }

    /// Writes the edit of an entity of the core.
    pub(crate) fn run(
        &self,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let mut keyed = None;
        if let Some((key, by)) = self.edit.count() {
            let key = KeyScope::Offline(key, self.until.unix_ms());
            keyed = match KeyedCount::begin(id, key, by, writer) {
                Ok(Lookup::New(keyed)) => Some(keyed),
                Ok(Lookup::Retry(_)) => {
                    let reply = without_version(EditOutcome::AlreadyThere);
                    return writer.write(id, |_| Ok((Vec::new(), reply)));
                }
                Err(error @ ServiceError::Conflict { .. }) => {
                    return Ok(without_version(EditOutcome::Rejected(error.to_string())));
                }
                Err(error) => return Err(error),
            };
        }
        let set = SetKey::from_id(id).map(|set| commands::state(&set, writer));
        let generation = set.transpose()?.and_then(|state| state.generation());
        let context = writer.context;
        let has_space = writer.batch.has_space();
        let is_exhausted = writer.is_prefix_exhausted(id);
        if writer.is_in_transaction && writer.batch.entity(id)?.data_bytes() == 0 {
            writer.new_records.insert(id.clone());
        }
        let transaction = writer.is_in_transaction.then(|| TransactionEdit {
            is_new_record: writer.new_records.contains(id),
            deferred: RefCell::default(),
        });
        let reply = writer.write(id, |edit| {
            self.merge(edit, context, transaction.as_ref(), |cells| {
                if (!has_space && self.deletes_unknown_key(edit, cells))
                    || (is_exhausted && self.deletes_nothing(edit, cells))
                {
                    cells.cells_mut().clear();
                }
                if let Some(generation) = generation {
                    set::join(cells.cells_mut(), generation);
                }
                Ok(())
            })
        })?;
        writer.deferred_errors =
            transaction.map_or_default(|transaction| transaction.deferred.take());
        if let Some((keyed, &dot)) = keyed.zip(writes(&reply).first()) {
            keyed.finish(dot, None, writer)?;
        }
        self.note_written(&reply);
        Ok(reply)
    }

    /// Returns true if `cells` would only take new space: all that the client had read is gone.
    fn deletes_unknown_key(&self, edit: &Edit<'_>, cells: &Mutation) -> bool {
        edit.entity.is_empty()
            && !cells.after(edit.entity).is_visible()
            && self.edit.version.lacking(edit.vector) == 0
    }

    /// Returns true if `cells` only delete data that is gone already.
    fn deletes_nothing(&self, edit: &Edit<'_>, cells: &Mutation) -> bool {
        let after = cells.after(edit.entity);
        cells
            .iter()
            .all(|change| matches!(change.cell.value, CellValue::Tombstone | CellValue::Dots(_)))
            && after.is_visible() == edit.entity.is_visible()
            && after.value_bytes() == edit.entity.value_bytes()
            && self.edit.version.lacking(edit.vector) == 0
    }

    /// Returns the cells of the edit, and the reply for [`Self::note_written`]. `complete`
    /// may add cells that the collection needs.
    pub fn merge(
        &self,
        edit: &Edit<'_>,
        context: &RequestContext,
        transaction: Option<&TransactionEdit>,
        complete: impl FnOnce(&mut Mutation) -> Result<(), ServiceError>,
    ) -> Result<(Mutation, Reply), ServiceError> {
        let own = lock(&self.own);
        let judge = context.judge(&self.edit.target)?;
        let is_guard = context.folders.is_guard(&self.edit.target);
        let adapted = if judge.is_immutable() {
            self.edit.for_immutable()
        } else {
            is_guard.then(|| self.edit.for_guard()).flatten()
        };
        let (cells, mut outcome) = adapted.as_ref().unwrap_or(&self.edit).apply(MergeContext {
            entity: edit.entity,
            frontier: edit.frontier,
            vector: edit.vector,
            dot: edit.dot,
            time: edit.time,
            own: &own,
            forgotten: &self.forgotten,
            edit_time: self.requested_time,
            region: context.region.as_deref(),
            protected: judge.protected_fields(),
        });
        let mut cells = judge.admit_edit(edit, cells, self.facts(transaction))?;
        if let EditOutcome::Applied(later) | EditOutcome::Hidden(later) = &mut outcome {
            later.retain(|winner| !judge.is_reserved(&winner.field));
            if is_guard {
                retain_visible_roles(later, cells.after(edit.entity), context.now_ms);
            }
        }
        complete(&mut cells)?;
        let mut writes = writes_of(self.edit.id, edit.entity);
        writes.extend((!cells.is_empty()).then_some(edit.dot));
        let seen = own.iter().chain(&writes).copied().collect();
        let version =
            self.edit
                .version_after(cells.after(edit.entity), &seen, edit.vector, &outcome);
        Ok((
            cells,
            Reply::Merged {
                outcome,
                version,
                writes,
            },
        ))
    }

    fn facts<'a>(&'a self, transaction: Option<&'a TransactionEdit>) -> Option<OfflineFacts<'a>> {
        let version = &self.edit.version;
        match &self.source {
            EditSource::Client(json) => Some(OfflineFacts {
                json,
                version,
                transaction,
            }),
            // No write to a map can wait as a hint.
            EditSource::Hint(_) => None,
        }
    }

    /// Records the writes of the edit, so that later edits of the request have seen them.
    pub fn note_written(&self, reply: &Reply) {
        lock(&self.own).extend(writes(reply));
    }
}

fn without_version(outcome: EditOutcome) -> Reply {
    let version = EntityVersion::default();
    Reply::Merged {
        outcome,
        version,
        writes: Vec::new(),
    }
}

fn writes(reply: &Reply) -> &[Dot] {
    if let Reply::Merged { writes, .. } = reply {
        writes
    } else {
        &[]
    }
}
