//! Writes one entity of a backup again.

use std::ops::ControlFlow;

use grapevine_api::RecoveryOutcome;
use grapevine_crdt::raw::{Cell, Deadline, Entity, FieldCell, OrMapView, PnCounterView, Rank};
use grapevine_model::{
    Collection, CountKey, EntityId,
    kv::{self, KeyValue},
    map::Map,
    merged,
    set::{Member, SetKey},
};
use grapevine_store::Edit;
use serde::{Deserialize, Serialize};

use crate::{
    ServiceError,
    admin::recovery::plan,
    data::sets::{commands, with_lifetimes},
    write::{
        CommandWriter, Reply,
        idempotency::keyed_request::{KeyScope, KeyedCount, Lookup},
        map_edit,
    },
};

/// Writes what an entity of a backup shows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecoverCommand {
    /// The entity in the backup.
    pub backup: Entity,
    /// True if a different value is replaced.
    pub(crate) overwrite: bool,
}

impl RecoverCommand {
    /// Decides again what happens to the entity, because another client may have written since the
    /// recovery made its plan. `Break` means that nothing is written. `shows_same` compares two
    /// entities of a feature.
    pub fn plan(
        &self,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
        shows_same: impl Fn(&Entity, &Entity) -> bool,
    ) -> Result<ControlFlow<RecoveryOutcome, RecoveryOutcome>, ServiceError> {
        let current = writer.entity(id)?;
        let current = with_lifetimes(writer.batch.rows(), id, current)?;
        let entities = [&self.backup, &current];
        let now_ms = writer.context.now_ms;
        Ok(
            match plan(id, entities, now_ms, self.overwrite, shows_same) {
                Some(outcome @ (RecoveryOutcome::Recovered | RecoveryOutcome::Overwritten)) => {
                    ControlFlow::Continue(outcome)
                }
                outcome => ControlFlow::Break(outcome.unwrap_or(RecoveryOutcome::Unchanged)),
            },
        )
    }

    /// Recovers an entity of the core.
    pub(crate) fn run(
        &self,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Reply, ServiceError> {
        let now_ms = writer.context.now_ms;
        let outcome = match self.plan(id, writer, |_, _| false)? {
            ControlFlow::Continue(outcome) => outcome,
            ControlFlow::Break(outcome) => return Ok(Reply::Recovered(outcome)),
        };
        if let Some(set) = SetKey::from_id(id) {
            self.add_member(&set, id, writer)?;
            return Ok(Reply::Recovered(outcome));
        }
        if id.collection() == Collection::Counters {
            return match self.recover_counter(id, writer) {
                Err(ServiceError::Conflict { .. }) => {
                    writer.batch.roll_back();
                    writer.written.clear();
                    Ok(Reply::Recovered(RecoveryOutcome::Overflow))
                }
                result => result.map(|()| Reply::Recovered(outcome)),
            };
        }
        writer.is_recovery = true;
        writer.write(id, |edit| {
            let cells = self.cells(id.collection(), edit, now_ms)?;
            Ok((cells, Reply::Recovered(outcome)))
        })
    }

    /// Adds to the counter what it lacks of the value in the backup.
    fn recover_counter(
        &self,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let now_ms = writer.context.now_ms;
        let backup = PnCounterView::new(&self.backup, now_ms);
        let before = writer.entity(id)?;
        // Without its external count, a writer that repeats it would count twice.
        let by = writer.write(id, |edit| {
            let tallies = backup.tallies().map(|tally| (tally.writer, tally.count));
            let cells = PnCounterView::new(edit.entity, now_ms)
                .restore_tallies(tallies, edit.dot, edit.time);
            let value = PnCounterView::new(&merged(edit.entity, &cells), now_ms).value();
            Ok((cells, backup.value() - value))
        })?;
        let scope = KeyScope::Offline(
            request_key(&before, by),
            now_ms + writer.context.idempotency.lifetime_ms,
        );
        let keyed = KeyedCount::begin(id, scope, by, writer)?;
        // A count of 0 is written too, because it makes a deleted counter exist.
        let dot = writer.write(id, |edit| {
            let counter = PnCounterView::new(edit.entity, now_ms);
            let cells = counter.add(by, backup.expires_ms(), edit.dot, edit.time)?;
            Ok((cells, edit.dot))
        })?;
        match keyed {
            Lookup::New(keyed) => keyed.finish(dot, None, writer),
            Lookup::Retry(_) => Ok(()),
        }
    }

    /// Adds the member `id` to its set. An absent set gets the deadline that the member had.
    fn add_member(
        &self,
        set: &SetKey,
        id: &EntityId,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let is_absent = commands::state(set, writer)?.size() == 0;
        let member = Member::read(id.key(), &self.backup).and_then(|member| member.bytes);
        commands::add(set, member.as_slice(), writer)?;
        match OrMapView::new(&self.backup).deadline(writer.context.now_ms) {
            Some(Deadline::At(at_ms)) if is_absent => commands::expire(set, Some(at_ms), writer),
            Some(Deadline::At(_) | Deadline::Never) | None => Ok(()),
        }
    }

    /// Returns the cells of the write.
    fn cells(
        &self,
        collection: Collection,
        edit: &Edit<'_>,
        now_ms: u64,
    ) -> Result<Vec<FieldCell>, ServiceError> {
        let backup = &self.backup;
        let current = edit.entity;
        let dot = edit.dot;
        let time = edit.time;
        let no_value = || ServiceError::internal("a planned key has no value in the backup");
        Ok(match collection {
            Collection::Kv => {
                let value = KeyValue::read(backup, now_ms).ok_or_else(no_value)?;
                let value = kv::encode(value.content_type, &value.bytes, value.expires_ms)?;
                kv::put(current, value, dot, time)
            }
            Collection::Maps => {
                let map = Map::read(backup, now_ms).ok_or_else(no_value)?;
                let fields = map.fields();

                let write = map_edit(edit, now_ms);
                if self.overwrite || !write.exists() {
                    write.put(&fields.collect(), map.expires_ms)
                } else {
                    let missing = fields.filter(|(name, _)| write.get(name).is_none());
                    write.patch(&missing.collect())
                }
            }
            // Messages, settings and records are one register each.
            Collection::Topics => backup
                .cells()
                .filter(|(_, cell)| cell.bytes().is_some())
                .map(|(field, cell)| FieldCell {
                    field: field.clone(),
                    cell: Cell {
                        rank: Rank::at(time),
                        dot,
                        ..cell.clone()
                    },
                })
                .collect(),
            Collection::Contacts
            | Collection::Sets
            | Collection::Members
            | Collection::Tokens
            | Collection::Checkpoints
            | Collection::Counters
            | Collection::IdempotencyKeys
            | Collection::Fences => return Err(no_value()),
        })
    }
}

/// Returns the idempotency key for changing `counter` by `difference`. Nodes that have the same
/// counts get the same key, so their recoveries count once.
fn request_key(counter: &Entity, difference: i128) -> CountKey {
    let mut hasher = blake3::Hasher::new_derive_key("grapevine 2025 recovered count");
    hasher.update(&difference.to_be_bytes());
    for (_, cell) in counter.digested() {
        hasher.update(cell.dot.replica.as_bytes());
        hasher.update(&cell.rank.get().to_be_bytes());
    }
    let hash = hasher.finalize();
    let name = hash.as_bytes().first_chunk();
    *name.expect("a hash has 32 bytes")
}
