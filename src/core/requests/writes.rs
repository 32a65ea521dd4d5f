//! Takes the writes of a request to a durable commit. Every write of a client passes these steps:
//!
//! 1. **Authorize** it.
//! 2. **Wait for the session,** so that it follows the earlier writes of its client.
//! 3. **Commit** it on a replica of its partition.
//! 4. **Confirm** it. The protocol calls [`Confirmations::confirm`] before it responds.
//!
//! [`Writes::begin`] does the first two, and [`PendingWrites::commit`] the third.

pub(crate) mod audit;
pub(crate) mod deletions;
pub(crate) mod holders;
pub(crate) mod offline;
pub(crate) mod posts;
pub(crate) mod prepare;
pub(crate) mod shared_commits;

use std::sync::Arc;

use grapevine_data::{
    Caller, Command, CommitResult, Receipts, Replies, Reply, ServiceError, Write, WriteList,
    authorize_all,
};
use grapevine_model::{IdempotencyKey, IdempotencyRecord, PartitionSet, Role};
use grapevine_telemetry::metrics::Exposition;
use tokio::sync::RwLockReadGuard;

use crate::{
    Confirmations, Fallible, Lacking, LocalNode, Posts, ReplicaSwitch, Replicas, Session, Sessions,
    SharedCommits, WriteRequest,
    reads::shares::check_shares,
    writes::audit::{begin_audit, end_audit},
};

/// The number of writes that [`Writes::write_in_chunks`] commits at once.
const WRITES_PER_CHUNK: usize = 500;

/// Makes the writes of clients.
pub struct Writes {
    local: Arc<LocalNode>,
    replicas: Arc<ReplicaSwitch>,
    sessions: Arc<Sessions>,
    confirmations: Arc<Confirmations>,
    posts: Arc<Posts>,
    shared_commits: SharedCommits,
}

impl Writes {
    /// Starts no task: the first write does that.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        replicas: Arc<ReplicaSwitch>,
        sessions: Arc<Sessions>,
        confirmations: Arc<Confirmations>,
        posts: Arc<Posts>,
    ) -> Self {
        Self {
            shared_commits: SharedCommits::new(local.store.clone()),
            local,
            replicas,
            sessions,
            confirmations,
            posts,
        }
    }

    /// Authorizes writes, and waits until they can run. A write that is not allowed gets an error
    /// as its outcome, and does not stop the others.
    pub async fn begin<'a>(
        &'a self,
        caller: &'a Caller,
        session: &Session,
        mut writes: WriteList,
    ) -> Result<PendingWrites<'a>, ServiceError> {
        caller.rights().require(Role::Add)?;
        authorize_all(&mut writes, caller);
        for write in writes.iter_mut().flatten() {
            self.posts.stamp_author(caller, write);
        }
        let mut pending = self
            .begin_empty(caller, session, write_partitions(&writes))
            .await?;
        // Waiting for other requests adds latency. So only a single write waits, and only if it can
        // be combined with others, as counts of one counter can.
        if matches!(&writes[..], [Ok(write)] if write.can_share()) {
            pending.request.shared_commits = Some(&self.shared_commits);
        }
        pending.refill(writes).await?;
        check_shares(pending.replicas, caller).await?;
        Ok(pending)
    }

    /// Waits until writes to `partitions` can run. [`PendingWrites::refill`] adds them.
    async fn begin_empty<'a>(
        &'a self,
        caller: &'a Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<PendingWrites<'a>, ServiceError> {
        let permit = self.local.begin_writing()?;
        let replicas = self.replicas.current();
        let request = WriteRequest {
            caller,
            needs: replicas.begin_writing(caller, session, partitions).await?,
            is_batch: false,
            shared_commits: None,
            quotas: None,
        };
        Ok(PendingWrites {
            owner: self,
            replicas,
            request,
            writes: Vec::new(),
            _permit: permit,
        })
    }

    /// See [`ReplicaWrites::wait_for_versions`](crate::ReplicaWrites::wait_for_versions).
    pub async fn wait_for_versions(&self, caller: &Caller, lacking: Lacking<'_>) {
        self.replicas
            .current()
            .wait_for_versions(caller, lacking)
            .await;
    }

    /// Makes one write. Returns its reply and the new session token.
    pub async fn write(
        &self,
        caller: &Caller,
        session: Session,
        write: Write,
    ) -> Result<(Reply, String), ServiceError> {
        let (mut replies, token) = self.write_batch(caller, session, vec![Ok(write)]).await?;
        let reply = replies.pop().expect("there is a reply for each write")?;
        Ok((reply, token))
    }

    /// Makes writes in one commit, and refuses those that do not fit. Each sees the changes of
    /// those before it. Returns the replies in the same order, and the new session token.
    pub fn write_batch<'a>(
        &'a self,
        caller: &'a Caller,
        session: Session,
        writes: WriteList,
    ) -> Fallible<'a, (Replies, String)> {
        Box::pin(async move {
            let mut pending = self.begin(caller, &session, writes).await?;
            pending.request.is_batch = true;
            let store_hints = pending.replicas.prepare_hints(caller, &pending.writes);
            let mut result = pending.commit().await?;
            if let Some(store_hints) = store_hints {
                result = store_hints(result).await;
            }
            let mut written = Receipts::default();
            let mut replies = result.take_replies(&mut written);
            if let Some(full) = result.full {
                let rest = pending.take_rest().into_iter();
                replies.extend(rest.map(|write| write.and(Err(full.error()))));
            }
            let token = self.sessions.token_after(caller, session, written).await?;
            Ok((replies, token))
        })
    }

    /// Makes all writes, in as many commits as they need. Returns the replies in the same order.
    /// Adds to `written` what the next session token must name.
    pub fn write_all<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        writes: Vec<Write>,
        written: &'a mut Receipts,
    ) -> Fallible<'a, Replies> {
        Box::pin(async move {
            let writes = writes.into_iter().map(Ok).collect();
            let mut pending = self.begin(caller, session, writes).await?;
            let mut replies = Vec::new();
            while !pending.is_empty() {
                replies.extend(pending.commit().await?.take_replies(written));
            }
            Ok(replies)
        })
    }

    /// Like [`Self::write_all`], without a session. Stops after a chunk in which a write fails.
    pub async fn write_in_chunks(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<(), ServiceError> {
        let session = Session::default();
        for chunk in writes.chunks(WRITES_PER_CHUNK) {
            for reply in self
                .write_all(caller, &session, chunk.to_vec(), &mut Receipts::default())
                .await?
            {
                reply?;
            }
        }
        Ok(())
    }

    /// Reserves an idempotency key for a batch, before its first write. Returns true if the same
    /// batch has done so before, and fails if another one has.
    pub async fn reserve_key(
        &self,
        caller: &Caller,
        key: IdempotencyKey,
    ) -> Result<bool, ServiceError> {
        let id = IdempotencyRecord::batch_id(caller.grant().map(|grant| grant.id()), key.digest);
        let write = Write::new(id, Command::ReserveKey(key));
        let (reply, _) = self.write(caller, Session::default(), write).await?;
        Ok(matches!(reply, Reply::Replayed(_)))
    }

    /// Adds the metrics of refused writes.
    pub fn measure(&self, out: &mut Exposition) {
        let help = "Writes of this node's clients that a schema has refused";
        out.count(
            "grapevine_schema_refusals",
            help,
            self.local.schema_refusals.get(),
        );
    }
}

/// The writes of a request that are ready for a commit.
pub struct PendingWrites<'a> {
    owner: &'a Writes,
    /// All commits of a request use the replicas with which it has begun.
    replicas: &'a dyn Replicas,
    request: WriteRequest<'a>,
    writes: WriteList,
    /// The node does not leave its cluster while this exists.
    _permit: RwLockReadGuard<'a, ()>,
}

impl<'a> PendingWrites<'a> {
    /// Lets the writes share their commit with the other requests in `queue`.
    #[must_use]
    pub const fn sharing(mut self, queue: &'a SharedCommits) -> Self {
        self.request.shared_commits = Some(queue);
        self
    }

    /// Runs the writes in order until the commit is full, and returns when they are durable. Those
    /// that did not fit stay pending.
    pub fn commit(&mut self) -> Fallible<'_, CommitResult> {
        Box::pin(async move {
            let caller = self.request.caller;
            let mut writes = self.take_rest();
            if writes.iter().all(Result::is_err) {
                return Ok(writes
                    .into_iter()
                    .filter_map(Result::err)
                    .map(Err)
                    .collect());
            }
            let confirmations = &self.owner.confirmations;
            confirmations.check_concern(caller)?;
            let audit_entries = begin_audit(caller, &writes);
            confirmations.refuse_unconfirmable(caller, &mut writes);
            let mut result = self.replicas.commit(&mut self.request, writes).await?;
            for outcome in &mut result.replies {
                match (outcome, caller.tracker()) {
                    (Ok((_, receipts)), Some(tracker)) if tracker.needs_confirmation() => {
                        tracker.add_receipts(receipts.iter());
                    }
                    (Ok(_), _) => {}
                    (Err(error), _) => self.owner.local.note_refusal(caller, error),
                }
            }
            end_audit(audit_entries, &result);
            self.writes = std::mem::take(&mut result.rest);
            Ok(result)
        })
    }

    /// Continues with further authorized writes of the request, after all others have run.
    async fn refill(&mut self, writes: WriteList) -> Result<(), ServiceError> {
        self.writes = self.replicas.prepare(self.request.caller, writes).await?;
        self.request.quotas = None;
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

pub(crate) fn write_partitions(writes: &WriteList) -> PartitionSet {
    writes
        .iter()
        .flatten()
        .flat_map(Write::partitions)
        .collect()
}
