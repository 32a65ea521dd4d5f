//! The usual requests: one write, a batch, and any number of writes. Each takes the steps of
//! [`commit`](super::commit).

use grapevine_model::{IdempotencyKey, IdempotencyRecord, PartitionSet};
use grapevine_util::future::BoxFuture;

use super::{Command, Replies, Reply, Write, WriteList, commit::Destination};
use crate::{Caller, Service, ServiceError, Session, Writes, sharding::Commits};

/// The number of writes that [`Service::write_in_chunks`] commits at once.
const WRITES_PER_CHUNK: usize = 500;

impl Service {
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
    ) -> BoxFuture<'a, Result<(Replies, String), ServiceError>> {
        Box::pin(async move {
            let mut pending = self.begin_writes(caller, &session, writes).await?;
            pending.replica_commits = Commits::One;
            let hints = match pending.destination {
                Destination::Local => {
                    pending.writes = self.prepare_commands(caller, pending.take_rest()).await?;
                    Vec::new()
                }
                Destination::Forward(_) => self.prepare_hints(caller, &pending.writes),
            };
            let mut result = pending.commit().await?;
            let mut written = Writes::default();
            let mut replies = result.take_replies(&mut written);
            if let Some(full) = result.full {
                replies.extend(
                    pending
                        .take_rest()
                        .into_iter()
                        .map(|write| write.and(Err(full.error()))),
                );
            }
            self.store_hints(caller, hints, &mut replies).await;
            Ok((
                replies,
                self.sessions.token_after(caller, session, written).await?,
            ))
        })
    }

    /// Makes all writes, in as many commits as they need. Returns the replies in the same order.
    /// Adds to `written` what the next session token must name.
    pub fn write_all<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        writes: Vec<Write>,
        written: &'a mut Writes,
    ) -> BoxFuture<'a, Result<Replies, ServiceError>> {
        Box::pin(async move {
            let writes = writes.into_iter().map(Ok).collect();
            let mut pending = self.begin_writes(caller, session, writes).await?;
            if let Destination::Local = pending.destination {
                pending.writes = self.prepare_commands(caller, pending.take_rest()).await?;
            }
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
                .write_all(caller, &session, chunk.to_vec(), &mut Writes::default())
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

    /// Refuses a transaction whose writes cannot share a commit in every layout.
    pub fn check_transaction<'a>(
        &self,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<(), ServiceError> {
        if !self.is_sharded() {
            return Ok(());
        }
        let partitions: PartitionSet = writes.flat_map(Write::partitions).collect();
        if partitions.len() > 1 {
            return Err(ServiceError::CrossPartition);
        }
        Ok(())
    }
}
