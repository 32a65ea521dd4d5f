//! Combines the increments of one counter within a commit into one write.
//!
//! For example, a counter stands at 7, and three requests add 1 each. They get the replies 8, 9 and
//! 10, but the store gets one write that adds 3. That saves work on a busy counter.
//!
//! A request with an idempotency key still gets its own *record*, with its amount and its response,
//! so that a retry finds it. All these records name the combined write. If another node has
//! accepted the same request, its amount is subtracted later, unless a reset has removed it.
//! That stays right, because a reset removes either all of the combined write or none of it.

use std::collections::BTreeMap;

use grapevine_api::Counter;
use grapevine_crdt::raw::{Entity, PnCounterView};
use grapevine_model::EntityId;
use grapevine_store::BatchWriter;

use crate::{
    CommandWriter, CounterCommand, Reply, RequestContext, ServiceError, WriteReceipt,
    idempotency::keyed_request::{KeyScope, KeyedCount, Lookup},
};

/// The increments that have their replies, and are not written yet.
#[derive(Default)]
pub(crate) struct SharedCount {
    sum: i128,
    /// The stored counter. It is read for the first idempotency key.
    entity: Option<Entity>,
    /// The requests with an idempotency key and their responses, by the id of their record.
    records: BTreeMap<EntityId, (KeyedCount, Counter)>,
}

impl SharedCount {
    /// Adds an increment, and returns its reply. `last_reply` has the counter before it. Returns
    /// `None` if the command must run alone, after the combined write, because it may fail.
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
            let request = self.new_request(id, KeyScope::Token(key), by, writer)?;
            self.records
                .insert(request.id.clone(), (request, counter.clone()));
        }
        self.sum += by;
        Some(Reply::Counter(counter))
    }

    /// Looks an idempotency key up. Returns `None` for a retry, and for a request whose record
    /// needs a check of its user's quota.
    fn new_request(
        &mut self,
        id: &EntityId,
        key: KeyScope,
        by: i128,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Option<KeyedCount> {
        let entity = match &self.entity {
            Some(entity) => entity,
            None => self.entity.insert(writer.batch.entity(id).ok()?),
        };
        let Ok(Lookup::New(request)) = KeyedCount::begin_with(id, entity, key, by, writer) else {
            return None;
        };
        // The store does not have the records of this write yet.
        let is_retry = self.records.contains_key(&request.id);
        (!is_retry && !request.needs_allowance()).then_some(request)
    }

    /// Writes the sum and all records, or nothing. Returns the receipts, which all requests share.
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
            for (request, response) in self.records.into_values() {
                request.finish(dot, Some(&response), &mut writer)?;
            }
            // A node that has the last record has the earlier ones, so one receipt is enough.
            receipts.extend(writer.written.pop());
            *read_bytes += writer.read_bytes;
            Ok(receipts)
        })
    }
}
