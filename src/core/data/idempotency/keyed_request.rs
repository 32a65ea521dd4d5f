//! Recognizes the retry of a count or a batch by its idempotency key, and records a new one.

use grapevine_api::Counter;
use grapevine_crdt::raw::{Acceptance, Dot, Entity};
use grapevine_model::{
    CountKey, EntityId, Grant, GrantId, IdempotencyKey, IdempotencyRecord, RETRY_LIFETIME_MS,
    RecordPool, RecordedCount, Role,
};

use crate::{
    CommandWriter, IDEMPOTENCY_KEY, Reply, RequestContext, ServiceError, quota::check::MemberChange,
};

/// Says who can repeat a count, and for how long.
#[derive(Clone, Copy)]
pub(crate) enum KeyScope {
    /// A client with the same access token, for the lifetime of the key.
    Token(IdempotencyKey),
    /// Any client, at least until this time. An offline client may come back with a new token.
    Offline(CountKey, u64),
}

/// The result of looking up a count.
#[expect(clippy::large_enum_variant, reason = "nearly all counts are new")]
pub(crate) enum Lookup {
    New(KeyedCount),
    /// It was counted already. The first response, if it was recorded.
    Retry(Option<Counter>),
}

/// A count with an idempotency key that this replica does not know yet.
pub(crate) struct KeyedCount {
    /// The name of the counter.
    counter: String,
    by: i128,
    /// The entity of its records.
    pub(crate) id: EntityId,
    record: IdempotencyRecord,
}

impl KeyedCount {
    /// Looks up the request that adds `by` to `counter`.
    pub(crate) fn begin(
        counter: &EntityId,
        scope: KeyScope,
        by: i128,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Lookup, ServiceError> {
        let entity = writer.batch.entity(counter)?;
        Self::begin_with(counter, &entity, scope, by, writer)
    }

    /// Like [`Self::begin`], for a caller that has read the `entity` of the counter.
    pub(crate) fn begin_with(
        counter: &EntityId,
        entity: &Entity,
        scope: KeyScope,
        by: i128,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<Lookup, ServiceError> {
        let (key, token) = match scope {
            KeyScope::Token(key) => (key.digest, writer.context.grant.as_deref().map(Grant::id)),
            KeyScope::Offline(key, _) => (key, None),
        };
        let id = IdempotencyRecord::id(counter, entity.epoch(), token, key);
        let record = new_record(scope, Some(counter), writer.context);
        let first = find_record(&id, Some(counter.key()), &record, writer)?;
        let first = first.and_then(|first| first.count);
        match first {
            None => Ok(Lookup::New(Self {
                counter: counter.key().to_owned(),
                by,
                id,
                record,
            })),
            Some(first) if first.acceptance.by != by => Err(key_reused()),
            Some(first) => Ok(Lookup::Retry(first.response.map(|(value, expires_at)| {
                Counter {
                    key: first.counter,
                    value,
                    expires_at,
                }
            }))),
        }
    }

    /// Returns true if the record needs space in the allowance of a prefix.
    pub(crate) const fn needs_allowance(&self) -> bool {
        self.record.prefix.is_some()
    }

    /// Records that the write `dot` has counted the request, alone or with others.
    pub(crate) fn finish(
        mut self,
        dot: Dot,
        response: Option<&Counter>,
        writer: &mut CommandWriter<'_, '_>,
    ) -> Result<(), ServiceError> {
        writer.write(&self.id, |edit| {
            self.record.count = Some(RecordedCount {
                counter: self.counter,
                acceptance: Acceptance {
                    time: edit.time,
                    dot,
                    by: self.by,
                },
                response: response.map(|counter| (counter.value, counter.expires_at.clone())),
            });
            Ok((vec![self.record.put(edit.dot, edit.time)], ()))
        })
    }
}

/// Records the key of a batch in the entity `id`, unless it is a retry.
pub(crate) fn reserve_key(
    id: &EntityId,
    key: IdempotencyKey,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Reply, ServiceError> {
    let record = new_record(KeyScope::Token(key), None, writer.context);
    writer.is_replay = find_record(id, None, &record, writer)?.is_some();
    if !writer.is_replay {
        writer.write(id, |edit| Ok((vec![record.put(edit.dot, edit.time)], ())))?;
        // The batch may delete data, so it must run. This record only detects a reused key: each
        // count of the batch has a record of its own.
        if writer.check_quotas(None, MemberChange::None).is_err() {
            writer.batch.roll_back();
            writer.written.clear();
        }
    }
    Ok(Reply::Done)
}

fn new_record(
    scope: KeyScope,
    counter: Option<&EntityId>,
    context: &RequestContext,
) -> IdempotencyRecord {
    let is_offline = matches!(scope, KeyScope::Offline(..));
    let public = context
        .grant
        .as_deref()
        .filter(|grant| grant.role() == Role::Add);
    // All visitors share a public token. With an allowance, one of them could stop the others.
    let is_user = context.scope().is_limited() && public.is_none();
    let quotas = context.quotas.as_deref().filter(|_| is_user);
    let prefix = quotas.and_then(|quotas| quotas.record_prefix(counter));
    let user = prefix.and(context.grant.as_deref()).map(Grant::id);
    let pool = match (public, user, is_offline) {
        (Some(grant), ..) => RecordPool::public(grant.id()),
        (None, Some(_), true) => RecordPool::USER_OFFLINE,
        (None, Some(GrantId::User(_)), false) => RecordPool::USER_REQUESTS,
        // A busy backend forgets its own oldest keys before it reaches the allowance.
        (None, Some(token @ GrantId::Token(_)), false) => RecordPool::limited(token),
        (None, None, true) => RecordPool::OFFLINE,
        (None, None, false) => RecordPool::REQUESTS,
    };
    // The record covers all times at which the request may have come. Otherwise a retry on a node
    // with a right clock would look like a new request.
    let earliest_ms = context
        .now_ms
        .saturating_sub(context.uncertainty.earlier_ms);
    let latest_ms = context.now_ms + context.uncertainty.later_ms;
    let (expires_ms, fingerprint) = match scope {
        KeyScope::Token(key) => {
            let max_ms = if key.is_short_lived {
                RETRY_LIFETIME_MS
            } else {
                u64::MAX
            };
            let lifetime_ms = context.idempotency_lifetime_ms.min(max_ms);
            (latest_ms + lifetime_ms, Some(key.fingerprint))
        }
        KeyScope::Offline(_, until_ms) => (until_ms, None),
    };
    IdempotencyRecord {
        pool,
        prefix: prefix.map(str::to_owned),
        requested_ms: earliest_ms,
        expires_ms,
        timeline: context.uncertainty.timeline,
        fingerprint,
        count: None,
    }
}

/// Returns a record of the request that `new` repeats: that of this replica, or else the first.
/// Fails if the key belongs to another request.
fn find_record(
    id: &EntityId,
    counter: Option<&str>,
    new: &IdempotencyRecord,
    writer: &mut CommandWriter<'_, '_>,
) -> Result<Option<IdempotencyRecord>, ServiceError> {
    Ok(writer.batch.write(id, |edit| {
        let mut requests = IdempotencyRecord::requests(edit.entity).into_iter();
        let latest = requests.rfind(|records| records[0].counter() == counter);
        let latest = latest.filter(|records| records[0].is_repeated_by(new));
        // The count of a record that the vector does not cover may never arrive, and no write
        // concern could confirm it. So the retry counts, and is corrected if both counts are here.
        let records = latest.into_iter().flatten().filter(|record| {
            record
                .acceptance()
                .is_none_or(|count| edit.vector.covers(count.dot))
        });
        let found = records.min_by_key(|record| {
            record
                .acceptance()
                .map(|count| (count.dot.replica != edit.dot.replica, count))
        });
        let fingerprint = found.as_ref().and_then(|record| record.fingerprint);
        if fingerprint.is_some() && fingerprint != new.fingerprint {
            return Err(key_reused());
        }
        Ok((Vec::new(), found))
    })?)
}

fn key_reused() -> ServiceError {
    let detail = "this key was used for another count or batch; use a new key";
    ServiceError::conflict(Some(IDEMPOTENCY_KEY), detail)
}
