//! Counts of one counter that become one write of their sum.
//!
//! Each count with an idempotency key still gets a record, with its own amount and response. All
//! these records name the shared write. A reset observes either all of its counts or none, so a
//! correction can subtract each of them as if it had been written alone.

use std::collections::BTreeMap;

use grapevine_api::Counter;
use grapevine_crdt::raw::{Entity, PnCounterView};
use grapevine_model::EntityId;
use grapevine_store::BatchWriter;

use crate::{
    CounterCommand, ServiceError, WriteReceipt,
    write::{
        CommandWriter, Reply, RequestContext,
        idempotency::keyed_request::{KeyScope, KeyedCount, Lookup},
    },
};

/// The counts that have their replies, and are not written yet.
#[derive(Default)]
pub(crate) struct SharedCount {
    sum: i128,
    /// The stored counter. It is read for the first idempotency key.
    entity: Option<Entity>,
    /// The counts with a key and their responses, by the entity of their records.
    keyed: BTreeMap<EntityId, (KeyedCount, Counter)>,
}

impl SharedCount {
    /// Adds a count, and returns the reply that follows `last_reply`. Returns `None` if the count
    /// must run alone, after the shared write: for example a retry, or a count that may fail.
    pub(crate) fn add(
        &mut self,
        id: &EntityId,
        command: &CounterCommand,
        last_reply: &Reply,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Option<Reply> {
        let (by, key) = command.plain_count()?;
        let Reply::Counter(mut counter) = last_reply.clone() else {
            return None;
        };
        // Near the limits of a counter, each count has its own check.
        counter.value = i64::try_from(counter.value + by).ok()?.into();
        if let Some(key) = key {
            let entity = match &self.entity {
                Some(entity) => entity,
                None => self.entity.insert(writer.batch.entity(id).ok()?),
            };
            match KeyedCount::begin_with(id, entity, KeyScope::Token(key), by, writer).ok()? {
                Lookup::New(count)
                    if !count.needs_allowance() && !self.keyed.contains_key(&count.id) =>
                {
                    self.keyed
                        .insert(count.id.clone(), (count, counter.clone()));
                }
                Lookup::New(_) | Lookup::Retry(_) => return None,
            }
        }
        self.sum += by;
        Some(Reply::Counter(counter))
    }

    /// Writes the sum and all records, or nothing. Returns the receipts for each of the counts.
    pub(crate) fn write(
        self,
        id: &EntityId,
        context: &RequestContext,
        batch: &mut BatchWriter<'_, '_>,
        read_bytes: &mut usize,
    ) -> Result<Vec<WriteReceipt>, ServiceError> {
        batch.atomically(|batch| {
            let mut writer = CommandWriter::new(batch.reborrow(), context, None);
            let dot = writer.write(id, |edit| {
                let counter = PnCounterView::new(edit.entity, context.now_ms);
                Ok((counter.add(self.sum, None, edit.dot, edit.time)?, edit.dot))
            })?;
            let mut receipts = std::mem::take(&mut writer.written);
            for (count, response) in self.keyed.into_values() {
                count.finish(dot, Some(&response), &mut writer)?;
            }
            // A vector that covers the last record covers the others too.
            receipts.extend(writer.written.pop());
            *read_bytes += writer.read_bytes;
            Ok(receipts)
        })
    }
}
