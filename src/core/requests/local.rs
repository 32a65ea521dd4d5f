//! The [`Replicas`] of a cluster without a layout. This node has all data, so it serves every
//! request from its own store.

pub(crate) mod changes;
pub(crate) mod commit_feed;
pub(crate) mod copies;
pub(crate) mod map_coalescer;
pub(crate) mod message_backlog;
pub(crate) mod writes;

use std::{
    collections::BTreeSet,
    future::pending,
    sync::{Arc, Mutex},
};

use futures_util::{StreamExt as _, stream::BoxStream};
use grapevine_access::CommandTimer;
use grapevine_data::{
    Caller, DataView, MapSearch, Matches, Reader, Replies, Reply, ServiceError, Write,
};
use grapevine_model::{PartitionId, PartitionSet};
use grapevine_store::{RequiredWrites, Snapshot, run_blocking};
use uuid::Uuid;

use crate::{
    CommitFeed, Fallible, LocalNode, LocalSearch, PartitionCall, Preparation, Quotas, ReadQueue,
    ReplicaReads, Replicas, Session, Sessions, ShardMaps, change_stream,
};

/// This node, as the only replica that a request needs.
pub struct LocalReplicas {
    local: Arc<LocalNode>,
    sessions: Arc<Sessions>,
    preparation: Arc<Preparation>,
    quotas: Arc<Quotas>,
    search: Arc<LocalSearch>,
    commit_feed: CommitFeed,
    shard_maps: ShardMaps,
    /// With the step count of the member list at which they were read.
    confirming_stores: Mutex<Option<(u64, Arc<BTreeSet<Uuid>>)>>,
}

impl LocalReplicas {
    /// Waits and listeners end, or move on, when `shard_maps` has its first map.
    #[must_use]
    pub fn new(
        local: Arc<LocalNode>,
        sessions: Arc<Sessions>,
        preparation: Arc<Preparation>,
        quotas: Arc<Quotas>,
        search: Arc<LocalSearch>,
        commit_feed: CommitFeed,
        shard_maps: ShardMaps,
    ) -> Self {
        Self {
            confirming_stores: Mutex::default(),
            local,
            sessions,
            preparation,
            quotas,
            search,
            commit_feed,
            shard_maps,
        }
    }
}

impl Replicas for LocalReplicas {}

impl ReplicaReads for LocalReplicas {
    fn begin_reading<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        _: PartitionSet,
    ) -> Fallible<'a, RequiredWrites> {
        Box::pin(async move {
            if let Some(token) = &session.token {
                let lacking = |snapshot: &Snapshot| self.sessions.lacking(token, snapshot);
                self.sessions.wait_until(caller, lacking).await?;
            }
            Ok(RequiredWrites::default())
        })
    }

    fn view(&self, _: &RequiredWrites) -> Result<DataView, ServiceError> {
        DataView::from_complete(self.local.store.snapshot())
    }

    fn run_reads<'a>(
        &'a self,
        caller: &'a Caller,
        needs: &'a RequiredWrites,
        reads: &'a mut ReadQueue,
        max_bytes: usize,
    ) -> Fallible<'a, (Replies, usize)> {
        Box::pin(async move {
            let reader = Reader::new(caller, self.view(needs)?.skip_damaged(caller.skips_damaged));
            let mut replies = Vec::with_capacity(reads.len());
            let mut bytes = 0;
            let mut timer = CommandTimer::default();
            while bytes < max_bytes
                && !timer.is_over(caller.scope())
                && let Some(read) = reads.pop_front()
            {
                replies.push(match read {
                    Ok(read) if read.is_long_read() => read_on_thread(reader.clone(), read).await,
                    read => read.and_then(|read| read.read(&reader, &mut bytes)),
                });
            }
            Ok((replies, bytes))
        })
    }

    fn search<'a>(
        &'a self,
        caller: &'a Caller,
        _: RequiredWrites,
        search: MapSearch,
    ) -> Fallible<'a, Matches> {
        self.search.run(caller, search)
    }

    fn for_partitions<'a>(
        &'a self,
        partitions: PartitionSet,
        call: PartitionCall<'a>,
    ) -> Fallible<'a, ()> {
        Box::pin(async move { Ok(call(self.local.store_id(), partitions).await?) })
    }

    /// The call runs on this node, so it has no timeout.
    fn partitions_per_call(&self) -> usize {
        usize::MAX
    }

    fn watch(&self, _: PartitionId) -> BoxStream<'static, ()> {
        let mut shard_maps = self.shard_maps.clone();
        let first_layout = async move {
            if shard_maps.wait_for(Option::is_some).await.is_err() {
                pending::<()>().await;
            }
        };
        change_stream(self.local.store.changes())
            .take_until(first_layout)
            .boxed()
    }
}

/// Runs a command that may block.
async fn read_on_thread(reader: Reader, command: Write) -> Result<Reply, ServiceError> {
    let caller = reader.caller.clone();
    let read = move || command.read(&reader, &mut 0);
    if caller.is_user() {
        return caller.long_read(read).await;
    }
    run_blocking(read).await.map_err(ServiceError::internal)?
}
