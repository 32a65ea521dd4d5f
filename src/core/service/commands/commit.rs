//! Takes the writes of a request to a durable commit.
//!
//! [`Service::prepare_writes`] makes the one choice between "here" and "forward". Without a layout,
//! the writer thread of this node runs the writes. With one, `sharding::forward` sends them to
//! their replicas.

use std::collections::VecDeque;

use futures_util::FutureExt as _;
use grapevine_model::{EditOutcome, IdempotencyKey, IdempotencyRecord, PartitionSet, Role};
use grapevine_store::CommitThread;

use super::{
    Command, CommitContext, CommitResult, Outcome, Replies, Reply, RequestContext, SharedCommits,
    Write, WriteList, run_all,
};
use crate::{
    Caller, Coordinator, RequiredWrites, Service, ServiceError, Session, Writes, audit::AuditEntry,
    sharding::Commits,
};

/// The number of writes that [`Service::write_in_chunks`] commits at once.
const WRITES_PER_CHUNK: usize = 500;

impl Service {
    /// Makes one write, and returns its reply and the new session token once the write is durable.
    pub fn write(
        &self,
        caller: &Caller,
        session: Session,
        write: Write,
    ) -> impl Future<Output = Result<(Reply, String), ServiceError>> {
        let written = self.write_all(caller, session, vec![Ok(write)]);
        written.map(|result| {
            let (mut replies, token) = result?;
            let reply = replies.pop().expect("there is a reply for each write")?;
            Ok((reply, token))
        })
    }

    /// Makes many writes in one durable commit. They run in order, and each sees the changes of
    /// those before it. A write that fails changes nothing and does not stop the others. If a write
    /// could not be parsed, `writes` has its error instead. Returns the replies in the same order,
    /// and the new session token.
    pub async fn write_all(
        &self,
        caller: &Caller,
        session: Session,
        mut writes: WriteList,
    ) -> Result<(Replies, String), ServiceError> {
        caller.require(Role::Add)?;
        let _writing = self.begin_writing()?;
        authorize(&mut writes, caller);
        let partitions = writes.iter().flatten().flat_map(Write::partitions);
        let partitions: PartitionSet = partitions.collect();
        if partitions.is_empty() {
            let refused = writes.into_iter().filter_map(Result::err).map(Err);
            return Ok((
                refused.collect(),
                self.token_after(caller, session, Writes::default()).await?,
            ));
        }
        let needs = self.prepare_writes(caller, &session, partitions).await?;
        let mut hints = Vec::new();
        if needs.is_some() {
            hints = self.prepare_hints(caller, &writes);
        } else {
            self.prepare_fenced(caller, &writes).await?;
            for write in writes.iter_mut().flatten() {
                self.renew_message_id(write)?;
            }
        }
        let commit = self.commit(caller, needs.as_ref(), writes, Commits::One);
        let mut result = commit.await?;
        if let Some(full) = result.full {
            let refused = result
                .rest
                .into_iter()
                .map(|write| write.and(Err(full.error())));
            result.replies.extend(refused);
        }
        let mut all_written = Writes::default();
        let mut replies = take_replies(result.replies, &mut all_written).collect();
        self.store_hints(caller, hints, &mut replies).await;
        Ok((
            replies,
            self.token_after(caller, session, all_written).await?,
        ))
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

    /// Makes all writes, in as many commits as they need. Returns the replies in the same order.
    /// Adds to `all_written` what the next session token must name.
    pub async fn write_in_commits(
        &self,
        caller: &Caller,
        session: &Session,
        writes: Vec<Write>,
        all_written: &mut Writes,
    ) -> Result<Replies, ServiceError> {
        let _writing = self.begin_writing()?;
        let partitions = writes.iter().map(|write| write.id.partition()).collect();
        let needs = self.prepare_writes(caller, session, partitions).await?;
        let mut writes: WriteList = writes.into_iter().map(Ok).collect();
        authorize(&mut writes, caller);
        let mut replies = Vec::new();
        if needs.is_none() {
            self.prepare_fenced(caller, &writes).await?;
        }
        self.commit_all(caller, needs.as_ref(), writes, all_written, |reply| {
            replies.push(reply);
            Ok(())
        })
        .await?;
        Ok(replies)
    }

    /// Makes any number of writes that belong to no session. Stops after a chunk in which one
    /// fails.
    pub async fn write_in_chunks(
        &self,
        caller: &Caller,
        writes: Vec<Write>,
    ) -> Result<(), ServiceError> {
        for chunk in writes.chunks(WRITES_PER_CHUNK) {
            let (session, written) = (&Session::default(), &mut Writes::default());
            let replies = self.write_in_commits(caller, session, chunk.to_vec(), written);
            replies.await?.into_iter().try_for_each(|it| it.map(drop))?;
        }
        Ok(())
    }

    /// Makes authorized writes in as many commits as they need, until `on_reply` returns an error.
    pub(crate) async fn commit_all(
        &self,
        caller: &Caller,
        needs: Option<&RequiredWrites>,
        mut writes: WriteList,
        all_written: &mut Writes,
        mut on_reply: impl FnMut(Result<Reply, ServiceError>) -> Result<(), ServiceError>,
    ) -> Result<(), ServiceError> {
        while !writes.is_empty() {
            let result = self.commit(caller, needs, writes, Commits::Many).await?;
            take_replies(result.replies, all_written).try_for_each(&mut on_reply)?;
            writes = result.rest;
        }
        Ok(())
    }

    /// Makes writes that belong to no session: as many as fit in one commit. With a layout, all get
    /// a reply. Without one, they share their commit with the other requests of `shared`.
    pub async fn write_some(
        &self,
        caller: &Caller,
        mut writes: WriteList,
        shared: &SharedCommits,
    ) -> Result<CommitResult, ServiceError> {
        caller.require(Role::Add)?;
        let _writing = self.begin_writing()?;
        authorize(&mut writes, caller);
        let needs = self.without_session();
        self.commit_with(caller, needs.as_ref(), writes, Commits::Many, Some(shared))
            .await
    }

    /// Runs commands of features that only read, from the front of `reads`, until they and their
    /// replies have about `max_bytes`. Returns their replies, at least one, and that size.
    pub async fn read_some(
        &self,
        caller: &Caller,
        reads: &mut VecDeque<Result<Write, ServiceError>>,
        max_bytes: usize,
    ) -> Result<(Replies, usize), ServiceError> {
        let (mut replies, mut bytes) = (Vec::with_capacity(reads.len()), 0);
        if let Some(needs) = self.without_session() {
            caller.require(Role::Read)?;
            let mut all: WriteList = reads.clone().into();
            authorize(&mut all, caller);
            let outcomes = self.forward(caller, &needs, all, Commits::None);
            for outcome in outcomes.await.into_iter().map_while(|outcome| outcome) {
                bytes += outcome.as_ref().map_or(0, |(reply, _)| reply.bytes());
                replies.push(outcome.map(|(reply, _)| reply));
                reads.pop_front();
            }
            return Ok((replies, bytes));
        }
        let reader = self.read(caller, &Session::default()).await?;
        while bytes < max_bytes
            && let Some(read) = reads.pop_front()
        {
            replies.push(read.and_then(|read| read.read(&reader, &mut bytes)));
        }
        Ok((replies, bytes))
    }

    /// Refuses a transaction whose writes cannot share a commit in every layout.
    pub fn check_transaction<'a>(
        &self,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<(), ServiceError> {
        if self.without_session().is_none() {
            return Ok(());
        }
        let partitions: PartitionSet = writes.flat_map(Write::partitions).collect();
        if partitions.len() > 1 {
            return Err(ServiceError::CrossPartition);
        }
        Ok(())
    }

    /// Waits until this node has the session's earlier writes to `partitions`. With a layout, it
    /// returns them instead, and their replicas wait.
    pub async fn prepare_writes(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Option<RequiredWrites>, ServiceError> {
        if self.is_sharded() {
            self.observe_session(caller, session);
            return Box::pin(Coordinator::new(self).required_writes(caller, session, partitions))
                .await
                .map(Some);
        }
        let waiting = self.wait_for_writes(caller, session, partitions);
        waiting.await.map(|()| None)
    }

    /// Like [`Self::prepare_writes`], for a request without a session.
    fn without_session(&self) -> Option<RequiredWrites> {
        self.is_sharded().then(RequiredWrites::default)
    }

    /// Makes authorized writes in one durable commit, until it is full. With `needs`, it sends all
    /// of them to their replicas, which make `commits`.
    pub(crate) fn commit(
        &self,
        caller: &Caller,
        needs: Option<&RequiredWrites>,
        writes: WriteList,
        commits: Commits,
    ) -> impl Future<Output = Result<CommitResult, ServiceError>> {
        // Gathering requests takes time, so only those that can share a write wait for others.
        let can_share = matches!(&writes[..], [Ok(write)] if write.can_share());
        let shared = can_share.then_some(&self.shared_commits);
        self.commit_with(caller, needs, writes, commits, shared)
    }

    async fn commit_with(
        &self,
        caller: &Caller,
        needs: Option<&RequiredWrites>,
        mut writes: WriteList,
        commits: Commits,
        shared: Option<&SharedCommits>,
    ) -> Result<CommitResult, ServiceError> {
        self.track_writes(caller, &writes, needs.is_some())?;
        let audited = begin_audit(caller, &writes);
        let result = if let Some(needs) = needs {
            self.refuse_unconfirmable(caller, &mut writes);
            let outcomes = self.forward(caller, needs, writes, commits).await;
            CommitResult {
                replies: outcomes.into_iter().flatten().collect(),
                ..CommitResult::default()
            }
        } else {
            self.prefetch(writes.iter().flatten());
            let context = self.context(caller);
            if let Some(shared) = shared {
                shared.commit(writes, context).await?
            } else {
                let result = self
                    .store
                    .write_batch_on(CommitThread::Writer, move |batch| {
                        run_all(writes, batch, usize::MAX, |_, write, batch, read_bytes| {
                            write.run(&context, batch, read_bytes)
                        })
                    });
                result.await?
            }
        };
        end_commit(caller, audited, &result);
        Ok(result)
    }

    /// Checks the write concern, and notes the partitions that replicas must confirm. A forwarded
    /// write gets their version vectors from its replica instead.
    fn track_writes(
        &self,
        caller: &Caller,
        writes: &[Result<Write, ServiceError>],
        are_forwarded: bool,
    ) -> Result<(), ServiceError> {
        if are_forwarded || caller.tracker().is_none() {
            return self.check_concern(caller);
        }
        let partitions = writes.iter().flatten().flat_map(Write::partitions);
        self.confirm_later(caller, partitions.collect())
    }

    /// Lets the store read the entities of `writes` before the writer needs them.
    pub(crate) fn prefetch<'a>(&self, writes: impl Iterator<Item = &'a Write>) {
        self.store.prefetch(&mut writes.flat_map(Write::entities));
    }

    pub(crate) fn context(&self, caller: &Caller) -> CommitContext {
        let request = RequestContext {
            now_ms: self.clock.unix_ms(),
            region: self.settings.region.clone(),
            idempotency: self.idempotency.clone(),
            only: caller.limit().map(|limit| limit.collection),
            grant: caller.grant().cloned(),
            others: None,
        };
        let features = self.features.clone();
        CommitContext { request, features }
    }
}

/// Replaces each write that the access token does not allow by the refusal.
fn authorize(writes: &mut WriteList, caller: &Caller) {
    for entry in writes {
        if let Ok(write) = entry
            && let Err(refusal) = write.authorize(caller)
        {
            *entry = Err(refusal);
        }
    }
}

/// Returns the replies, and adds to `all_written` what the next session token must name.
fn take_replies(
    outcomes: Vec<Outcome>,
    all_written: &mut Writes,
) -> impl Iterator<Item = Result<Reply, ServiceError>> {
    outcomes.into_iter().map(|outcome| {
        let (reply, written) = outcome?;
        for receipt in written {
            all_written.add(&receipt);
        }
        Ok(reply)
    })
}

/// Begins the entries of the audit log for each write.
fn begin_audit(caller: &Caller, writes: &[Result<Write, ServiceError>]) -> Vec<Vec<AuditEntry>> {
    if !caller.is_audited(Role::Write) && !writes.iter().flatten().any(Write::is_purge) {
        return Vec::new();
    }
    let begin = |write: &Result<Write, _>| {
        write
            .as_ref()
            .map_or_else(|_| Vec::new(), |write| write.audited(caller))
    };
    writes.iter().map(begin).collect()
}

/// Records the outcomes for the write concern and in the audit log.
fn end_commit(caller: &Caller, audited: Vec<Vec<AuditEntry>>, result: &CommitResult) {
    if let Some(tracker) = caller.tracker().filter(|it| it.needs_confirmation()) {
        tracker.add_receipts(result.replies.iter().flatten().flat_map(|(_, it)| it));
    }
    end_audit(audited, result);
}

/// Ends the entries of the writes that were tried, and drops the others.
fn end_audit(audited: Vec<Vec<AuditEntry>>, result: &CommitResult) {
    let mut audited = audited.into_iter();
    for (reply, begun) in result.replies.iter().zip(audited.by_ref()) {
        // A repeated post returns the first message, which has another id.
        let posted = reply.as_ref().ok();
        let posted = posted.and_then(|(reply, _)| reply.message_id());
        for one in begun {
            match (&posted, reply) {
                (_, Ok((Reply::Merged { outcome, .. }, _))) => {
                    one.end_with(matches!(
                        outcome,
                        EditOutcome::Applied(_) | EditOutcome::AlreadyThere
                    ));
                }
                (Some(id), _) => one.with_entity(id).end(reply),
                (None, _) => one.end(reply),
            }
        }
    }
    audited.flatten().for_each(AuditEntry::forget);
}
