//! Hands the writes of a request to the writer thread of this node.

use grapevine_data::{
    Caller, Command, CommitResult, Full, MAX_REPLY_BYTES, ServiceError, WriteList, run_all,
};
use grapevine_model::PartitionSet;
use grapevine_store::RequiredWrites;
use grapevine_util::future::BoxFuture;

use crate::{
    Fallible, Lacking, LocalReplicas, ReplicaWrites, Session, StoreHints, WriteRequest,
    writes::write_partitions,
};

impl ReplicaWrites for LocalReplicas {
    fn begin_writing<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> Fallible<'a, RequiredWrites> {
        Box::pin(async move {
            self.sessions
                .wait_for_writes(caller, session, partitions)
                .await?;
            Ok(RequiredWrites::default())
        })
    }

    fn wait_for_versions<'a>(
        &'a self,
        caller: &'a Caller,
        lacking: Lacking<'a>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let _not_here = self.sessions.wait_until(caller, lacking).await;
        })
    }

    fn prepare<'a>(&'a self, caller: &'a Caller, mut writes: WriteList) -> Fallible<'a, WriteList> {
        Box::pin(async move {
            self.preparation.order(caller, &mut writes).await?;
            self.preparation.prepare_commands(caller, writes).await
        })
    }

    fn commit<'a>(
        &'a self,
        request: &'a mut WriteRequest<'_>,
        mut writes: WriteList,
    ) -> Fallible<'a, CommitResult> {
        Box::pin(async move {
            if request.quotas.is_none() {
                request.quotas = self.quotas.request_quotas(request.caller, &writes).await?;
            }
            let Some(account) = &request.caller.account else {
                return self.queue_commit(request, writes).await;
            };
            // The writes of a user take one commit for each turn that they need.
            let mut replies = Vec::new();
            let mut reply_bytes = 0;
            loop {
                let _turn = account.writer.acquire().await;
                let count = writes.len();
                let mut result = match self.queue_commit(request, writes).await {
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
        })
    }

    fn prepare_hints<'a>(&'a self, _: &'a Caller, _: &WriteList) -> Option<StoreHints<'a>> {
        None
    }
}

impl LocalReplicas {
    /// Queues writes for one commit of the writer thread, and waits until it is durable.
    async fn queue_commit(
        &self,
        request: &WriteRequest<'_>,
        writes: WriteList,
    ) -> Result<CommitResult, ServiceError> {
        let caller = request.caller;
        // The result of a write depends on what it reads, so the replicas must confirm that too.
        if let Some(tracker) = caller.tracker() {
            tracker.add_partitions(write_partitions(&writes));
        }
        let mut context = self.preparation.context(caller)?;
        context.request.quotas.clone_from(&request.quotas);
        let account = caller.account.clone();
        if let Some(queue) = request.shared_commits {
            return queue.commit(writes, context, account).await;
        }
        let prefetched = match &writes[..] {
            [Ok(write)] if matches!(write.command, Command::Kv(_)) => {
                let store = &self.local.store;
                store.snapshot().prefetch_entity(&write.id, store.hooks())
            }
            _ => None,
        };
        let result = self
            .local
            .store
            .write_batch(caller.write_mode, move |batch| {
                if let Some(entity) = prefetched {
                    batch.offer(entity);
                }
                run_all(
                    writes,
                    batch,
                    usize::MAX,
                    account.as_deref(),
                    |_, write, batch, read_bytes| write.run(&context, batch, read_bytes, None),
                )
            })
            .await?;
        Ok(result)
    }
}
