//! Runs the writes of a request in one durable commit.

use std::collections::{BTreeSet, VecDeque};

use grapevine_model::{EditOutcome, PartitionId, PartitionSet, Role};

use super::{
    Command, Commits, Reply, SharedCommits, Write,
    joined::{authorize_and_join, reply_to_all},
    request::{CommitResult, Outcome, run_all},
    shared_commits::Request,
    writer::Context,
};
use crate::{
    Caller, Preconditions, Service, ServiceError, Session, Writes, audit::AuditEntry,
    sharding::RequiredWrites,
};

impl Service {
    /// Makes one write, and returns its reply and the new session token once the write is durable.
    pub async fn write(
        &self,
        caller: &Caller,
        session: Session,
        write: Write,
    ) -> Result<(Reply, String), ServiceError> {
        let (mut replies, token) = self.write_all(caller, session, vec![Ok(write)]).await?;
        let reply = replies.pop().expect("there is a reply for each write")?;
        Ok((reply, token))
    }

    /// Makes many writes in one durable commit. They run in order, and each sees the changes of
    /// those before it. A write that fails changes nothing and does not stop the others. If a write
    /// could not be parsed, `writes` has its error instead. Returns the replies in the same order,
    /// and the new session token. Counts with idempotency keys that follow each other on one
    /// counter are one write.
    pub async fn write_all(
        &self,
        caller: &Caller,
        session: Session,
        writes: Vec<Result<Write, ServiceError>>,
    ) -> Result<(Vec<Result<Reply, ServiceError>>, String), ServiceError> {
        caller.require(Role::Add)?;
        let _writing = self.begin_writing()?;
        let (mut writes, joined) = authorize_and_join(writes, caller);
        let partitions = writes.iter().flatten().flat_map(Write::partitions);
        let partitions: BTreeSet<PartitionId> = partitions.collect();
        if partitions.is_empty() {
            let refused = writes.into_iter().filter_map(Result::err).map(Err);
            return Ok((
                reply_to_all(refused.collect(), &joined),
                self.token_after(session, Writes::default()),
            ));
        }
        let needs = self.prepare_writes(caller, &session, &partitions).await?;
        if needs.is_none() {
            self.wait_for_earlier_holders(caller, &writes).await?;
            for write in writes.iter_mut().flatten() {
                self.renew_message_id(write)?;
            }
        }
        let hints = self.prepare_hints(caller, &writes);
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
        let replies = result.replies.into_iter().map(|outcome| {
            let (reply, written) = outcome?;
            for one in written {
                all_written.add(one);
            }
            Ok(reply)
        });
        let mut replies = replies.collect();
        self.store_hints(caller, hints, &mut replies).await;
        let replies = reply_to_all(replies, &joined);
        Ok((replies, self.token_after(session, all_written)))
    }

    /// Makes all writes, in as many commits as they need. Returns the replies in the same order.
    /// Adds to `all_written` what the next session token must name.
    pub(crate) async fn write_in_commits(
        &self,
        caller: &Caller,
        session: &Session,
        writes: Vec<Write>,
        all_written: &mut Writes,
    ) -> Result<Replies, ServiceError> {
        let _writing = self.begin_writing()?;
        let partitions = writes.iter().map(|write| write.id.partition()).collect();
        let needs = self.prepare_writes(caller, session, &partitions).await?;
        let authorize = |write: Write| write.authorize(caller).map(|()| write);
        let mut rest: Vec<_> = writes.into_iter().map(authorize).collect();
        let mut replies = Vec::new();
        while !rest.is_empty() {
            let result = self
                .commit(caller, needs.as_ref(), rest, Commits::Many)
                .await?;
            rest = result.rest;
            replies.extend(result.replies.into_iter().map(|outcome| {
                let (reply, written) = outcome?;
                for one in written {
                    all_written.add(one);
                }
                Ok(reply)
            }));
        }
        Ok(replies)
    }

    /// Makes writes that belong to no session, in one durable commit: as many as fit. Returns the
    /// replies to those, and the other writes. There is at least one reply, unless the first write
    /// deletes a large set and needs further commits. With a layout, all get a reply.
    ///
    /// A thread of the first caller's runtime may wait for the disk, so that runtime should not
    /// serve peers.
    pub async fn write_some(
        &self,
        caller: &Caller,
        writes: Vec<Result<Write, ServiceError>>,
    ) -> Result<(Replies, Vec<Result<Write, ServiceError>>), ServiceError> {
        caller.require(Role::Add)?;
        let _writing = self.begin_writing()?;
        let authorized = writes.into_iter().map(|write| {
            let write = write?;
            write.authorize(caller).map(|()| write)
        });
        let writes: Vec<_> = authorized.collect();
        let is_sharded = self.router.is_sharded();
        self.track_writes(caller, &writes, is_sharded)?;
        let audited = begin_audit(caller, &writes);
        let result = if is_sharded {
            let needs = RequiredWrites::default();
            forwarded(self.forward(caller, &needs, writes, Commits::Many).await)
        } else {
            self.prefetch(writes.iter().flatten());
            let start = || SharedCommits::start(self.store.clone());
            let shared = self.shared_commits.get_or_init(start);
            let request = Request {
                writes,
                context: self.context(caller),
            };
            shared.commit(request).await?
        };
        end_commit(caller, audited, &result);
        let replies = result.replies.into_iter();
        let replies = replies.map(|outcome| outcome.map(|(reply, _written)| reply));
        let (mut replies, mut rest): (Replies, _) = (replies.collect(), result.rest);
        let is_unfinished = |reply: &mut _| matches!(reply, Ok(Reply::Unfinished(_)));
        if let Some(Ok(Reply::Unfinished(command))) = replies.pop_if(is_unfinished) {
            let write = Write {
                id: command.0[0].0.clone(),
                command: Command::Keys(command),
                preconditions: Preconditions::default(),
            };
            rest.insert(0, Ok(write));
        }
        Ok((replies, rest))
    }

    /// Runs commands on keys that only read, from the front of `reads`, until they and their
    /// replies have about `max_bytes`. Returns their replies, at least one, and that size.
    pub async fn read_some(
        &self,
        caller: &Caller,
        reads: &mut VecDeque<Result<Write, ServiceError>>,
        max_bytes: usize,
    ) -> Result<(Replies, usize), ServiceError> {
        let (mut replies, mut bytes) = (Vec::with_capacity(reads.len()), 0);
        if self.router.is_sharded() {
            caller.require(Role::Read)?;
            let authorize =
                |read: Result<Write, _>| read.and_then(|it| it.authorize(caller).map(|()| it));
            let (needs, all) = (
                RequiredWrites::default(),
                reads.iter().cloned().map(authorize),
            );
            let outcomes = self.forward(caller, &needs, all.collect(), Commits::None);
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
            replies.push(read.and_then(|read| reader.run_read(&read, &mut bytes)));
        }
        Ok((replies, bytes))
    }

    /// Refuses a transaction whose writes cannot share a commit in every layout.
    pub fn check_transaction<'a>(
        &self,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<(), ServiceError> {
        if !self.router.is_sharded() {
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
    pub(crate) async fn prepare_writes(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<Option<RequiredWrites>, ServiceError> {
        if self.router.is_sharded() {
            let partitions = partitions.iter().copied().collect();
            return Box::pin(self.needs(caller, session, partitions))
                .await
                .map(Some);
        }
        let waiting = self.wait_for_writes(caller, session, partitions);
        waiting.await.map(|()| None)
    }

    /// Makes authorized writes in one durable commit, until it is full. With `needs`, it sends all
    /// of them to their replicas, which make `commits`.
    pub(crate) async fn commit(
        &self,
        caller: &Caller,
        needs: Option<&RequiredWrites>,
        writes: Vec<Result<Write, ServiceError>>,
        commits: Commits,
    ) -> Result<CommitResult, ServiceError> {
        self.track_writes(caller, &writes, needs.is_some())?;
        let audited = begin_audit(caller, &writes);
        if let Some(needs) = needs {
            let result = forwarded(self.forward(caller, needs, writes, commits).await);
            end_commit(caller, audited, &result);
            return Ok(result);
        }
        self.prefetch(writes.iter().flatten());
        let context = self.context(caller);
        let result = self.store.write_batch(move |batch| {
            run_all(writes, batch, usize::MAX, |_, write, batch, read_bytes| {
                write.run(&context, batch, read_bytes)
            })
        });
        let result = result.await?;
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
    pub(super) fn prefetch<'a>(&self, writes: impl Iterator<Item = &'a Write>) {
        self.store.prefetch(&mut writes.flat_map(Write::entities));
    }

    pub(super) fn context(&self, caller: &Caller) -> Context {
        Context {
            now_ms: self.clock.unix_ms(),
            region: self.region,
            writer: caller.writer(),
            only: caller.limit().map(|limit| limit.collection),
            grant: caller.grant().cloned(),
            others: None,
        }
    }
}

/// Returns the result of writes that have all run on their replicas.
fn forwarded(outcomes: Vec<Option<Outcome>>) -> CommitResult {
    CommitResult {
        replies: outcomes.into_iter().flatten().collect(),
        rest: Vec::new(),
        full: None,
        bytes: 0,
    }
}

/// Begins the entries of the audit log for each write.
fn begin_audit(caller: &Caller, writes: &[Result<Write, ServiceError>]) -> Vec<Vec<AuditEntry>> {
    if !caller.is_audited(Role::Write) {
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

/// The replies to writes, in the same order.
pub type Replies = Vec<Result<Reply, ServiceError>>;
