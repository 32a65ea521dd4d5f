//! Takes the writes of a request to a durable commit. Every write of a client passes these steps:
//!
//! 1. **Authorize** it.
//! 2. **Wait for the session,** so that it follows the earlier writes of its client.
//! 3. **Run it here, or forward it** to a replica of its partition.
//! 4. **Commit** it.
//! 5. **Confirm** it. The protocol calls [`crate::Confirmations::confirm`] before it responds.
//!
//! [`Service::begin_writes`] does the first two, and [`PendingWrites::commit`] the next two.

use std::sync::Arc;

use grapevine_model::{PartitionSet, Role};
use grapevine_store::CommitThread;
use grapevine_util::future::BoxFuture;
use tokio::sync::RwLockReadGuard;

use super::{
    Command, CommitContext, CommitResult, Full, RequestContext, SharedCommits, Write, WriteList,
    audit::{begin_audit, end_audit},
    run::MAX_REPLY_BYTES,
    run_all,
};
use crate::{
    Caller, Coordinator, RequestQuotas, RequiredWrites, Service, ServiceError, Session,
    access::LimitKind, sharding::Commits,
};

/// Where the writes of a request run.
pub(crate) enum Destination {
    /// On this node, which has all data.
    Local,
    /// On the replicas of a sharded cluster, as soon as they have these writes of the session.
    Forward(RequiredWrites),
}

/// The writes of a request that are ready for a commit.
pub struct PendingWrites<'a> {
    service: &'a Service,
    caller: &'a Caller,
    pub(super) destination: Destination,
    pub(super) writes: WriteList,
    /// How many commits a replica may make for the forwarded writes.
    pub(super) replica_commits: Commits,
    shared_commits: Option<&'a SharedCommits>,
    /// The quotas of local writes. All their commits share them.
    quotas: Option<Arc<RequestQuotas>>,
    /// The node does not leave its cluster while this exists.
    _permit: Option<RwLockReadGuard<'a, ()>>,
}

impl Service {
    /// Authorizes writes, and waits until they can run. A write that is not allowed gets an error
    /// as its outcome, and does not stop the others.
    pub async fn begin_writes<'a>(
        &'a self,
        caller: &'a Caller,
        session: &Session,
        mut writes: WriteList,
    ) -> Result<PendingWrites<'a>, ServiceError> {
        caller.require(Role::Add)?;
        let permit = self.local.begin_writing()?;
        authorize(&mut writes, caller);
        for write in writes.iter_mut().flatten() {
            self.posts.stamp_author(caller, write);
        }
        let destination = self
            .wait_for_session(caller, session, partitions(&writes))
            .await?;
        // A replica does the same with the writes that are forwarded to it.
        if let Destination::Local = destination {
            self.prepare_fenced(caller, &writes).await?;
            for write in writes.iter_mut().flatten() {
                self.posts.renew_message_id(write)?;
            }
        }
        Ok(PendingWrites {
            _permit: Some(permit),
            ..PendingWrites::authorized(self, caller, destination, writes)
        })
    }

    /// Waits until this node has the earlier writes of the session to `partitions`. In a sharded
    /// cluster, the replicas wait instead.
    pub(crate) async fn wait_for_session(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Destination, ServiceError> {
        if self.is_sharded() {
            Box::pin(self.sessions.reach_session_time(caller, session)).await?;
            let required =
                Box::pin(Coordinator::new(self).required_writes(caller, session, partitions))
                    .await?;
            return Ok(Destination::Forward(required));
        }
        self.sessions
            .wait_for_writes(caller, session, partitions)
            .await?;
        Ok(Destination::Local)
    }

    /// Returns what the writer thread must know of a request.
    pub(crate) fn context(&self, caller: &Caller) -> Result<CommitContext, ServiceError> {
        let now_ms = self.local.clock.unix_ms();
        let request = RequestContext {
            now_ms,
            uncertainty: self.store.confirmed_clock().uncertainty(now_ms),
            region: self.region.clone(),
            idempotency: self.idempotency.clone(),
            grant: caller.grant().cloned(),
            quotas: None,
            schemas: self.schemas.get(&self.store.snapshot())?,
            others: None,
        };
        let features = self.features.clone();
        Ok(CommitContext { request, features })
    }
}

impl<'a> PendingWrites<'a> {
    /// Writes that have passed the first two steps earlier, such as hints.
    pub(crate) fn authorized(
        service: &'a Service,
        caller: &'a Caller,
        destination: Destination,
        writes: WriteList,
    ) -> Self {
        // Waiting for other requests adds latency. So only a single write waits, and only if it can
        // be combined with others, as counts of one counter can.
        let can_share = matches!(&writes[..], [Ok(write)] if write.can_share());
        Self {
            service,
            caller,
            destination,
            writes,
            replica_commits: Commits::Many,
            shared_commits: can_share.then_some(&service.shared_commits),
            quotas: None,
            _permit: None,
        }
    }

    /// Lets the writes share their commit with the other requests in `queue`.
    #[must_use]
    pub const fn sharing(mut self, queue: &'a SharedCommits) -> Self {
        self.shared_commits = Some(queue);
        self
    }

    /// Runs the writes in order until the commit is full, and returns when they are durable. Those
    /// that did not fit stay pending.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<CommitResult, ServiceError>> {
        Box::pin(async move {
            let Self {
                service, caller, ..
            } = *self;
            let mut writes = self.take_rest();
            if writes.iter().all(Result::is_err) {
                return Ok(writes
                    .into_iter()
                    .filter_map(Result::err)
                    .map(Err)
                    .collect());
            }
            service.confirmations.check_concern(caller)?;
            let audit_entries = begin_audit(caller, &writes);
            let mut result = match &self.destination {
                Destination::Local => {
                    if self.quotas.is_none() {
                        let prefixes = service
                            .quotas
                            .quota_prefixes(caller, writes.iter().flatten())?;
                        self.quotas = service.quotas.request_quotas(prefixes).await?;
                    }
                    let quotas = self.quotas.as_ref();
                    commit_in_turns(service, caller, writes, quotas, self.shared_commits).await?
                }
                Destination::Forward(required) => {
                    service
                        .confirmations
                        .refuse_unconfirmable(caller, &mut writes);
                    let outcomes = service
                        .forward(caller, required, writes, self.replica_commits)
                        .await;
                    outcomes.into_iter().flatten().collect()
                }
            };
            if let Some(tracker) = caller
                .tracker()
                .filter(|tracker| tracker.needs_confirmation())
            {
                tracker.add_receipts(
                    result
                        .replies
                        .iter()
                        .flatten()
                        .flat_map(|(_, receipts)| receipts),
                );
            }
            for outcome in &result.replies {
                if let Err(ServiceError::SchemaViolation { .. }) = outcome {
                    service.schema_refusals.inc();
                }
                if let Err(ServiceError::QuotaExceeded { is_allowance, .. }) = outcome {
                    caller.note_refusal(if *is_allowance {
                        LimitKind::Allowance
                    } else {
                        LimitKind::Quota
                    });
                }
            }
            // A protocol redacts the error of a whole request, but not those inside a batch.
            for reply in &mut result.replies {
                if let Err(error) = reply
                    && caller.is_user()
                {
                    error.redact();
                }
            }
            end_audit(audit_entries, &result);
            self.writes = std::mem::take(&mut result.rest);
            Ok(result)
        })
    }

    /// Continues with further authorized writes of the request, after all others have run.
    pub(crate) async fn refill(&mut self, writes: WriteList) -> Result<(), ServiceError> {
        self.writes = match self.destination {
            Destination::Local => self.service.prepare_commands(self.caller, writes).await?,
            Destination::Forward(_) => writes,
        };
        self.quotas = None;
        Ok(())
    }

    /// Returns true if all writes have run.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Takes the writes that have not run.
    pub fn take_rest(&mut self) -> WriteList {
        std::mem::take(&mut self.writes)
    }
}

/// Like [`commit_here`]. The writes of a user take one commit for each turn that they need.
async fn commit_in_turns(
    service: &Service,
    caller: &Caller,
    mut writes: WriteList,
    quotas: Option<&Arc<RequestQuotas>>,
    shared_commits: Option<&SharedCommits>,
) -> Result<CommitResult, ServiceError> {
    let Some(account) = &caller.account else {
        return commit_here(service, caller, writes, quotas, shared_commits).await;
    };
    let mut replies = Vec::new();
    let mut reply_bytes = 0;
    loop {
        let _turn = account.writer.acquire().await;
        let count = writes.len();
        let mut result = match commit_here(service, caller, writes, quotas, shared_commits).await {
            Ok(result) => result,
            Err(error) if replies.is_empty() => return Err(error),
            // The client must learn that the writes of the earlier turns are stored.
            Err(error) => (0..count)
                .map(|_| Err(ServiceError::Unavailable(error.to_string())))
                .collect(),
        };
        reply_bytes += result.reply_bytes;
        replies.append(&mut result.replies);
        if reply_bytes >= MAX_REPLY_BYTES {
            result.full = Some(Full::Replies);
        }
        if !matches!(result.full, Some(Full::Turn)) {
            return Ok(CommitResult { replies, ..result });
        }
        writes = result.rest;
    }
}

/// Hands writes to the writer thread of this node.
async fn commit_here(
    service: &Service,
    caller: &Caller,
    writes: WriteList,
    quotas: Option<&Arc<RequestQuotas>>,
    shared_commits: Option<&SharedCommits>,
) -> Result<CommitResult, ServiceError> {
    // The result of a write depends on what it reads, so the replicas must confirm that too.
    if let Some(tracker) = caller.tracker() {
        tracker.add_partitions(partitions(&writes));
    }
    let mut context = service.context(caller)?;
    context.request.quotas = quotas.cloned();
    let account = caller.account();
    if let Some(queue) = shared_commits {
        return queue.commit(writes, context, account).await;
    }
    let prefetched = match &writes[..] {
        [Ok(write)] if matches!(write.command, Command::Kv(_)) => {
            let store = &service.store;
            store.snapshot().prefetch_entity(&write.id, store.schema())
        }
        _ => None,
    };
    let result = service
        .store
        .write_batch_on(CommitThread::Writer, move |batch| {
            if let Some(entity) = prefetched {
                batch.offer(entity);
            }
            run_all(
                writes,
                batch,
                usize::MAX,
                account.as_deref(),
                |_, write, batch, read_bytes| write.run(&context, batch, read_bytes),
            )
        })
        .await?;
    Ok(result)
}

fn partitions(writes: &WriteList) -> PartitionSet {
    writes
        .iter()
        .flatten()
        .flat_map(Write::partitions)
        .collect()
}

/// Replaces each write that the access token does not allow by the refusal.
pub(super) fn authorize(writes: &mut WriteList, caller: &Caller) {
    for entry in writes {
        if let Ok(write) = entry
            && let Err(refusal) = write.authorize(caller)
        {
            *entry = Err(refusal);
        }
    }
}
