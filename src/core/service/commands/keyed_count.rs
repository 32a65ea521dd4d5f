//! Recognizes the retry of a count by its idempotency key, and records a new count.

use grapevine_crdt::raw::{Acceptance, Dot};
use grapevine_model::{CountKey, EntityId, Grant, IdempotencyRecord, RecordPool, Role};

use super::Writer;
use crate::{IDEMPOTENCY_KEY, ServiceError};

/// A count with an idempotency key that this replica does not know yet.
pub(super) struct KeyedCount<'a> {
    counter: &'a EntityId,
    /// The entity of its records.
    id: EntityId,
    by: i128,
    pool: RecordPool,
    expires_ms: u64,
}

/// Says who can repeat a count, and for how long.
#[derive(Clone, Copy)]
pub(super) enum KeyScope {
    /// A client with the same access token, for the time that the settings give.
    Token,
    /// Any client, until this time. An offline client may come back with a new token.
    Offline(u64),
}

impl<'a> KeyedCount<'a> {
    /// Looks up the request that adds `by` to `counter`. Returns `None` if it was counted already.
    pub(super) fn begin(
        counter: &'a EntityId,
        (key, scope): (CountKey, KeyScope),
        by: i128,
        writer: &mut Writer<'_, '_>,
    ) -> Result<Option<Self>, ServiceError> {
        let context = writer.context;
        let (grant, pool, expires_ms) = match scope {
            KeyScope::Token => {
                let grant = context.grant.as_deref();
                let public = grant.filter(|grant| grant.role() == Role::Add);
                let pool = public.map_or(RecordPool::REQUESTS, |it| RecordPool::public(it.id()));
                let expires_ms = context.now_ms + context.idempotency.lifetime_ms;
                (grant, pool, expires_ms)
            }
            KeyScope::Offline(until_ms) => (None, RecordPool::OFFLINE, until_ms),
        };
        let entity = writer.batch.entity(counter)?;
        let id = IdempotencyRecord::id(counter, entity.epoch(), grant.map(Grant::id), key);
        let recorded = writer.batch.write(&id, |edit| {
            // The count of a record that the vector does not cover may never arrive.
            let records = IdempotencyRecord::read(edit.entity).into_iter();
            let counts = records
                .map(|it| it.acceptance)
                .filter(|it| edit.vector.covers(it.dot));
            Ok::<_, ServiceError>((Vec::new(), counts.min().map(|first| first.by)))
        })?;
        match recorded.or_else(|| entity.legacy_request(key)) {
            None => Ok(Some(Self {
                counter,
                id,
                by,
                pool,
                expires_ms,
            })),
            Some(amount) if amount == by => Ok(None),
            Some(_) => {
                let detail = "this key was used for another count";
                Err(ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail))
            }
        }
    }

    /// Records that the write `dot` has counted the request.
    pub(super) fn finish(self, dot: Dot, writer: &mut Writer<'_, '_>) -> Result<(), ServiceError> {
        let received_until = writer
            .context
            .idempotency
            .received_until(self.id.partition());
        writer.write(&self.id, |edit| {
            let (time, by) = (edit.time, self.by);
            let record = IdempotencyRecord {
                counter: self.counter.key().to_owned(),
                acceptance: Acceptance { time, dot, by },
                pool: self.pool,
                expires_ms: self.expires_ms,
                received_until,
            };
            Ok((vec![record.put(edit.dot, time)], ()))
        })
    }
}
