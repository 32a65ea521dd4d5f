//! Runs the writes of a request in one durable commit.

use std::collections::BTreeSet;

use super::{
    Reply, Write,
    joined::{authorize_and_join, reply_to_all},
    writer::{Context, MAX_READ_BYTES, Writer, check_holder},
};
use crate::{
    model::{PartitionId, Role},
    service::{Caller, Service, ServiceError, Session, Writes, Written, audit::Audited},
    store::{BatchWriter, StoreError},
};

/// The approximate size limit for all replies of a batch. Once it is reached, the remaining writes are refused before
/// they run, because even a small write may return a large entity.
const MAX_REPLY_BYTES: usize = 8 * 1_024 * 1_024;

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

    /// Makes many writes in one durable commit. They run in order, and each sees the changes of those before it. A
    /// write that fails changes nothing and does not stop the others. If a write could not be parsed, `writes` has its
    /// error instead. Returns the replies in the same order, and the new session token. Counts with idempotency keys that
    /// follow each other on one counter are one write.
    pub async fn write_all(
        &self,
        caller: &Caller,
        session: Session,
        writes: Vec<Result<Write, ServiceError>>,
    ) -> Result<(Vec<Result<Reply, ServiceError>>, String), ServiceError> {
        caller.require(Role::Add)?;
        let _writing = self.begin_writing()?;
        let (mut seen, mut written) = (BTreeSet::new(), BTreeSet::new());
        let (writes, joined) = authorize_and_join(writes, caller);
        for write in writes.iter().flatten() {
            written.insert(write.id.partition());
            if !write.command.is_blind(&write.preconditions) {
                seen.insert(write.id.partition());
            }
        }
        if written.is_empty() {
            let refused = writes.into_iter().filter_map(Result::err).map(Err);
            return Ok((
                reply_to_all(refused.collect(), &joined),
                self.token_after(session, Writes::default()),
            ));
        }
        self.wait_for_writes(caller, &session, &seen, written.len())
            .await?;
        let is_behind = |partition: &PartitionId| self.lacks(&session, *partition);
        let behind = written.into_iter().filter(is_behind).collect();
        let context = self.context(caller, behind);
        let mut made = self.commit(caller, writes, context).await?;
        if let Some(full) = made.full {
            let refused = made
                .rest
                .into_iter()
                .map(|write| write.and(Err(full.error())));
            made.replies.extend(refused);
        }
        let mut all_written = Writes::default();
        let replies = made.replies.into_iter().map(|made| {
            let (reply, written) = made?;
            for one in written {
                all_written.add(one);
            }
            Ok(reply)
        });
        let replies = reply_to_all(replies.collect(), &joined);
        Ok((replies, self.token_after(session, all_written)))
    }

    /// Makes writes that belong to no session, in one durable commit: as many as fit. Returns the replies to those, and
    /// the other writes. There is always at least one reply.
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
        let context = self.context(caller, BTreeSet::new());
        let made = self.commit(caller, authorized.collect(), context).await?;
        let replies = made.replies.into_iter();
        let replies = replies.map(|made| made.map(|(reply, _written)| reply));
        Ok((replies.collect(), made.rest))
    }

    fn context(&self, caller: &Caller, behind: BTreeSet<PartitionId>) -> Context {
        Context {
            now_ms: self.clock.unix_ms(),
            region: self.region,
            writer: caller.writer(),
            only: caller.limit().map(|limit| limit.collection),
            behind,
        }
    }

    /// Makes writes in one durable commit, until it is full.
    async fn commit(
        &self,
        caller: &Caller,
        wanted: Vec<Result<Write, ServiceError>>,
        context: Context,
    ) -> Result<Made, ServiceError> {
        let mut audited: Vec<Vec<Audited>> = Vec::new();
        if caller.is_audited(Role::Write) {
            let begin = |write: &Result<Write, _>| {
                let write = write.as_ref().ok();
                write.map_or_else(Vec::new, |write| write.audited(caller))
            };
            audited.extend(wanted.iter().map(begin));
        }
        let all = move |batch: &mut BatchWriter<'_, '_>| {
            let (mut bytes, mut read_bytes) = (0_usize, 0_usize);
            let mut replies = Vec::with_capacity(wanted.len());
            let mut wanted = wanted.into_iter();
            let mut full = None;
            while full.is_none()
                && let Some(write) = wanted.next()
            {
                replies.push(write.and_then(|write| {
                    let fence = write.preconditions.lease.clone();
                    if let Some(fence) = &fence {
                        check_holder(fence, batch)?;
                    }
                    let (reply, written) = batch.together(|batch| {
                        let mut writer = Writer {
                            batch,
                            context: &context,
                            fence,
                            written: Vec::new(),
                            read_bytes: 0,
                            deleted_members: 0,
                        };
                        let Write {
                            id,
                            command,
                            preconditions,
                        } = write;
                        let reply = command.run(&id, &preconditions, &mut writer);
                        read_bytes += writer.read_bytes;
                        Ok::<_, ServiceError>((reply?, writer.written))
                    })?;
                    bytes = bytes.saturating_add(reply.bytes());
                    Ok((reply, written))
                }));
                full = if bytes >= MAX_REPLY_BYTES {
                    Some(Full::Replies)
                } else if read_bytes >= MAX_READ_BYTES {
                    Some(Full::Reads)
                } else {
                    batch.check_space().err().map(|_| Full::Batch)
                };
            }
            let rest = wanted.collect();
            Made {
                replies,
                rest,
                full,
            }
        };
        let made = self.store.write_batch(all).await?;
        let mut audited = audited.into_iter();
        for (reply, begun) in made.replies.iter().zip(audited.by_ref()) {
            // A repeated post returns the first message, which has another id.
            let posted = reply.as_ref().ok();
            let posted = posted.and_then(|(reply, _)| reply.message_id());
            for one in begun {
                match &posted {
                    Some(id) => one.of(id).end(reply),
                    None => one.end(reply),
                }
            }
        }
        audited.flatten().for_each(Audited::forget);
        Ok(made)
    }
}

/// The replies to writes, in the same order.
pub type Replies = Vec<Result<Reply, ServiceError>>;

/// The result of a commit.
struct Made {
    /// The replies, each with the writes that a node must have to show the result.
    replies: Vec<Result<(Reply, Vec<Written>), ServiceError>>,
    /// The writes that were not tried.
    rest: Vec<Result<Write, ServiceError>>,
    /// The reason why they were not tried.
    full: Option<Full>,
}

/// The reason why a commit takes no more writes.
#[derive(Clone, Copy)]
enum Full {
    /// The replies are too large.
    Replies,
    /// The entities that were read are too large.
    Reads,
    /// The changed rows are too large.
    Batch,
}

impl Full {
    /// Returns the error of a write that was not tried.
    fn error(self) -> ServiceError {
        let detail = match self {
            Self::Replies => format!(
                "not tried, because the replies before it have {MAX_REPLY_BYTES} bytes; send it in another request"
            ),
            Self::Reads => "not tried, because the writes before it changed entities that are too large together; send it in another request".to_owned(),
            Self::Batch => return StoreError::Overloaded.into(),
        };
        ServiceError::too_large(None, detail)
    }
}
