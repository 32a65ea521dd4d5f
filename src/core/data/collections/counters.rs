//! Counters: numbers whose concurrent counts all add up.

pub(crate) mod commands;

use std::{collections::BTreeSet, sync::Arc};

use grapevine_api::{Counter, EditBody, Tally, WriteBody};
use grapevine_crdt::raw::{Entity, FieldCell, OrMapView, Origin, PnCounterView, VersionVector};
use grapevine_model::{
    Collection, CountKey, EntityId, IdempotencyKey, counter::OfflineCount, merged,
};
use grapevine_store::{Edit, Snapshot};
use uuid::Uuid;

use super::{has_or_map_data, purge_or_map};
use crate::{
    ChangeFormat, CollectionType, Command, CommandWriter, Comparison, CounterCommand, DataView,
    EntityOperation, Metadata, Page, PageRequest, Preconditions, RawChange, Reader, RecoverCommand,
    ServiceError,
    idempotency::{
        corrected::with_corrections,
        keyed_request::{KeyScope, KeyedCount, Lookup},
    },
    invalid_metadata,
    offline::parse::{LIFETIME, not_mergeable},
    raw_change, to_api,
    write::grammar::{required, take_by, take_lifetime, unknown},
};

/// The rules of the collection `counters`.
pub(super) struct Counters;

impl CollectionType for Counters {
    fn read_write(
        &self,
        body: &mut WriteBody,
        count_key: Option<IdempotencyKey>,
        now_ms: u64,
    ) -> Result<Option<(EntityId, Command)>, ServiceError> {
        let (id, command) = parse_write(body, count_key, now_ms)?;
        Ok(Some((id, command.into())))
    }

    fn read_edit(&self, _: Uuid, body: &mut EditBody) -> Result<EntityOperation, ServiceError> {
        match parse_write(&mut body.write, None, 0)? {
            (id, CounterCommand::Count { by, .. }) => Ok((id, Arc::new(OfflineCount(by)))),
            (_, CounterCommand::Expire(_)) => Err(not_mergeable(LIFETIME)),
            _ => Err(not_mergeable(
                "reset or delete a counter; use increment with a negative amount, or /v1/batch",
            )),
        }
    }

    fn change(
        &self,
        id: &EntityId,
        entity: &Entity,
        format: &ChangeFormat<'_>,
    ) -> Option<RawChange> {
        let counter = PnCounterView::new(entity, format.now_ms);
        let value = counter
            .exists()
            .then(|| to_api::counter(id.key(), &counter).to_json());
        Some(raw_change(id, value))
    }

    fn compare(
        &self,
        _: &EntityId,
        backup: &Entity,
        current: &Entity,
        now_ms: u64,
    ) -> Option<Comparison> {
        let value = |entity, now_ms| {
            let counter = PnCounterView::new(entity, now_ms);
            counter.exists().then(|| counter.value())
        };
        // No deadline has passed at the time 0.
        value(backup, 0)?;
        Some(Comparison::new(
            value(backup, now_ms),
            value(current, now_ms),
        ))
    }

    /// Adds to the counter what it lacks of the value in the backup.
    fn recover(
        &self,
        id: &EntityId,
        command: &RecoverCommand,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let now_ms = writer.context.now_ms;
        let backup = PnCounterView::new(&command.backup, now_ms);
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
            now_ms + writer.context.idempotency_lifetime_ms,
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

    fn metadata(
        &self,
        _: &EntityId,
        entity: &Entity,
        reader: &Reader,
        _: &Snapshot,
    ) -> Result<Option<Metadata>, ServiceError> {
        let counter = PnCounterView::new(entity, reader.now_ms);
        let tallies: Vec<_> = counter.tallies().map(to_api::tally).collect();
        let epoch = entity.epoch();
        Ok((epoch > 0 || !tallies.is_empty()).then_some(Metadata::Counter { epoch, tallies }))
    }

    fn load_metadata(
        &self,
        id: &EntityId,
        metadata: Metadata,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        let Metadata::Counter { epoch, tallies } = metadata else {
            return Err(invalid_metadata());
        };
        let now_ms = writer.context.now_ms;
        if epoch > 0 && writer.entity(id)?.is_empty() {
            writer.replace(id, epoch, |edit| {
                Ok(OrMapView::new(edit.entity)
                    .write(edit.dot, edit.time, now_ms)
                    .touch()
                    .finish())
            })?;
        }
        if tallies
            .iter()
            .any(|tally| tally.writer.is_empty() || tally.counted > tally.value)
        {
            return Err(invalid_metadata());
        }
        writer.write(id, |edit| {
            let cancelled = tallies
                .iter()
                .map(|tally| (&*tally.writer, tally.value - tally.counted));
            let counter = PnCounterView::new(edit.entity, now_ms);
            Ok((
                counter.restore_cancelled_tallies(cancelled, edit.dot, edit.time),
                (),
            ))
        })?;
        writer.write(id, |edit| {
            let counts = tallies.iter().map(|tally| (&*tally.writer, tally.value));
            let counter = PnCounterView::new(edit.entity, now_ms);
            Ok((counter.restore_tallies(counts, edit.dot, edit.time), ()))
        })
    }

    fn has_data(&self, _: &EntityId, entity: &Entity) -> bool {
        has_or_map_data(entity) || has_tallies(entity)
    }

    fn purge(&self, id: &EntityId, writer: &mut CommandWriter<'_, '_>) -> Result<(), ServiceError> {
        if has_tallies(&writer.entity(id)?) {
            return CounterCommand::Purge
                .run(id, &Preconditions::default(), writer)
                .map(drop);
        }
        purge_or_map(id, writer)
    }

    fn clean_up(
        &self,
        edit: &Edit<'_>,
        stable: &VersionVector,
        returning: &BTreeSet<Origin>,
        cutoff_ms: u64,
        forgotten_ms: u64,
    ) -> Vec<FieldCell> {
        PnCounterView::new(edit.entity, cutoff_ms).clean_up(
            stable,
            returning,
            forgotten_ms,
            edit.dot,
            edit.time,
        )
    }
}

impl Reader {
    /// Returns a counter. One that was never changed stands at 0.
    ///
    /// This runs as a command on a replica. The sender of the command writes the audit log.
    pub(crate) fn counter(&self, id: &EntityId) -> Result<Counter, ServiceError> {
        let entity = self.unaudited_entity(id)?;
        let counter = PnCounterView::new(&entity, self.now_ms);
        Ok(to_api::counter(id.key(), &counter))
    }

    /// Returns a counter of this node without the duplicates that its records show.
    pub(crate) fn corrected_counter(&self, id: &EntityId) -> Result<Counter, ServiceError> {
        let DataView::Local(snapshot) = &self.view else {
            return Err(ServiceError::internal("only a replica has the records"));
        };
        let entity = self.unaudited_entity(id)?;
        let entity = with_corrections((&**snapshot, snapshot.state()), id, &entity)?;
        let counter = PnCounterView::new(&entity, self.now_ms);
        Ok(to_api::counter(id.key(), &counter))
    }

    /// Lists counters.
    pub async fn counters(self, request: PageRequest) -> Result<Page, ServiceError> {
        self.list(Collection::Counters, request, move |reader, id, entity| {
            let counter = PnCounterView::new(entity, reader.now_ms);
            let counter = counter
                .exists()
                .then(|| to_api::counter(id.key(), &counter));
            counter.as_ref().map(to_api::json).transpose()
        })
        .await
    }

    /// Returns the external counts of a counter, in the order of their writers.
    pub fn tallies(&self, id: &EntityId) -> Result<Vec<Tally>, ServiceError> {
        let entity = self.entity(id)?;
        let counter = PnCounterView::new(&entity, self.now_ms);
        Ok(counter.tallies().map(to_api::tally).collect())
    }

    /// Returns the external count of a writer, if it has sent one.
    pub fn tally(&self, id: &EntityId, writer: &str) -> Result<Option<Tally>, ServiceError> {
        let entity = self.entity(id)?;
        let counter = PnCounterView::new(&entity, self.now_ms);
        Ok(counter.tally(writer).map(to_api::tally))
    }
}

/// Reads a write of a batch, or an offline edit. Lifetimes begin at `now_ms`.
fn parse_write(
    body: &mut WriteBody,
    count_key: Option<IdempotencyKey>,
    now_ms: u64,
) -> Result<(EntityId, CounterCommand), ServiceError> {
    let command = match &*body.op.clone() {
        "increment" => CounterCommand::Count {
            by: take_by(body),
            key: count_key,
            lifetime: take_lifetime(now_ms, body)?,
        },
        "patch" => CounterCommand::Expire(take_lifetime(now_ms, body)?),
        "reset" => CounterCommand::Reset,
        "delete" => CounterCommand::Delete,
        op => return Err(unknown("counters", op)),
    };
    let key = required("key", body.key.take())?;
    Ok((EntityId::new(Collection::Counters, key)?, command))
}

/// The names of external writers outlive the deletion of their counter.
fn has_tallies(entity: &Entity) -> bool {
    PnCounterView::new(entity, 0).tallies().next().is_some()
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
