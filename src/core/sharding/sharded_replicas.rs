//! The [`Replicas`] of a cluster with a layout. Each step goes to the part that does it.

use std::sync::Arc;

use derive_more::Constructor;
use futures_util::{StreamExt as _, stream::BoxStream};
use grapevine_api::WriteConcern;
use grapevine_cluster::ShardMap;
use grapevine_data::{
    Caller, CommitResult, DataView, MapSearch, Matches, Replies, Reply, ServiceError, WriteList,
    authorize_all, begin_remote_read, replica_read,
};
use grapevine_model::{KeyRanges, PartitionId, PartitionSet, Since, Topic};
use grapevine_positions::{ChangesRead, CutView};
use grapevine_requests::{
    BacklogStart, Fallible, FeedSubject, Lacking, MessageBacklog, PageQuery, PartitionCall,
    ReadQueue, RenderPage, ReplicaChanges, ReplicaCopies, ReplicaReads, ReplicaWrites, Replicas,
    Routes, Session, StoreHints, Subscription, WriteRequest, behind, change_stream, missing_writes,
};
use grapevine_store::{Erased, RequiredWrites};
use grapevine_util::future::BoxFuture;
use tokio::runtime::Handle;

use crate::{
    Coordinator, Followers, Forwarder, Handoff, Router,
    forward::Commits,
    messages::{MessagesCall, RemoteBacklog},
    positions::require_base,
    read_server::SearchCall,
    rows::cluster_rows::ClusterRows,
};

/// The replicas of the partitions, as their coordinator reaches them.
#[derive(Constructor)]
pub struct ShardedReplicas {
    router: Arc<Router>,
    coordinator: Arc<Coordinator>,
    forwarder: Arc<Forwarder>,
    handoff: Arc<Handoff>,
    followers: Followers,
}

impl ShardedReplicas {
    fn map(&self) -> Arc<ShardMap> {
        self.router
            .map()
            .expect("requests come here only with a layout, and that stays")
    }
}

impl Replicas for ShardedReplicas {}

impl ReplicaWrites for ShardedReplicas {
    fn begin_writing<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> Fallible<'a, RequiredWrites> {
        Box::pin(async move {
            self.coordinator
                .sessions
                .reach_session_time(caller, session)
                .await?;
            self.coordinator
                .required_writes(caller, session, partitions)
                .await
        })
    }

    /// The replica waits.
    fn wait_for_versions<'a>(&'a self, _: &'a Caller, _: Lacking<'a>) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The replica prepares them.
    fn prepare<'a>(&'a self, _: &'a Caller, writes: WriteList) -> Fallible<'a, WriteList> {
        Box::pin(std::future::ready(Ok(writes)))
    }

    fn commit<'a>(
        &'a self,
        request: &'a mut WriteRequest<'_>,
        writes: WriteList,
    ) -> Fallible<'a, CommitResult> {
        Box::pin(async move {
            let caller = request.caller;
            let commits = if request.is_batch {
                Commits::One
            } else {
                Commits::Many
            };
            let outcomes = self
                .forwarder
                .forward(caller, &request.needs, writes, commits)
                .await;
            let mut result: CommitResult = outcomes.into_iter().flatten().collect();
            result.clock = Some(self.coordinator.local.store.clock());
            Ok(result)
        })
    }

    fn prepare_hints<'a>(
        &'a self,
        caller: &'a Caller,
        writes: &WriteList,
    ) -> Option<StoreHints<'a>> {
        let hints = self.handoff.prepare_hints(caller, writes);
        Some(Box::new(move |mut result| {
            Box::pin(async move {
                self.handoff
                    .store_hints(caller, hints, &mut result.replies)
                    .await;
                // The next write of the session must be later than these hints.
                result.clock = Some(self.coordinator.local.store.clock());
                result
            })
        }))
    }
}

impl ReplicaReads for ShardedReplicas {
    fn begin_reading<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> Fallible<'a, RequiredWrites> {
        Box::pin(async move {
            let needs = self
                .coordinator
                .required_writes(caller, session, partitions)
                .await?;
            self.coordinator.verify_writes(caller, &needs).await?;
            Ok(needs)
        })
    }

    fn view(&self, needs: &RequiredWrites) -> Result<DataView, ServiceError> {
        let rows = ClusterRows::new(
            self.coordinator.server.clone(),
            self.router.clone(),
            needs.clone(),
        );
        Ok(DataView::Cluster(Arc::new(rows)))
    }

    /// Each replica has a limit of its own for the bytes.
    fn run_reads<'a>(
        &'a self,
        caller: &'a Caller,
        needs: &'a RequiredWrites,
        reads: &'a mut ReadQueue,
        _: usize,
    ) -> Fallible<'a, (Replies, usize)> {
        Box::pin(async move {
            let mut all: WriteList = reads.clone().into();
            authorize_all(&mut all, caller);
            let outcomes = self
                .forwarder
                .forward(caller, needs, all, Commits::None)
                .await;
            let outcomes = outcomes.into_iter().map_while(|outcome| outcome);
            let replies: Replies = outcomes
                .map(|outcome| outcome.map(|(reply, _)| reply))
                .collect();
            reads.drain(..replies.len());
            let bytes = replies.iter().flatten().map(Reply::bytes).sum();
            Ok((replies, bytes))
        })
    }

    fn search<'a>(
        &'a self,
        caller: &'a Caller,
        needs: RequiredWrites,
        search: MapSearch,
    ) -> Fallible<'a, Matches> {
        let coordinator = Arc::clone(&self.coordinator);
        Box::pin(replica_read(caller.account.clone(), async move {
            let call = |partitions| SearchCall {
                needs: needs.within(partitions),
                search: MapSearch {
                    partitions,
                    ..search.clone()
                },
            };
            let pages = coordinator.call_replicas(search.partitions, call).await?;
            let mut matches = search.page;
            for page in pages {
                matches.merge(page);
            }
            Ok(matches)
        }))
    }

    fn for_partitions<'a>(
        &'a self,
        partitions: PartitionSet,
        call: PartitionCall<'a>,
    ) -> Fallible<'a, ()> {
        Box::pin(self.router.call_replicas(partitions, call))
    }

    /// A replica must respond before the call times out.
    fn partitions_per_call(&self) -> usize {
        32
    }

    fn watch(&self, partition: PartitionId) -> BoxStream<'static, ()> {
        let following = self.router.known.follow(partition.into());
        let advances = change_stream(self.router.known.advances(partition.into()));
        // The stream owns the guard, so the known cut is refreshed for as long as somebody waits.
        advances
            .inspect(move |()| {
                let _guard = &following;
            })
            .boxed()
    }
}

impl ReplicaChanges for ShardedReplicas {
    fn wait_for_cut<'a>(&'a self, caller: &'a Caller, needs: RequiredWrites) -> Fallible<'a, ()> {
        Box::pin(async move {
            let lacking = |view: &CutView| needs.lacking_in(&view.state);
            let waited = self
                .coordinator
                .wait_for_cut(caller, PartitionSet::USER, lacking)
                .await;
            waited.map_err(|missing| behind(missing_writes(missing)))
        })
    }

    fn wait_for_position<'a>(
        &'a self,
        caller: &'a Caller,
        since: Option<&'a Since>,
        partitions: PartitionSet,
        selection: &'a KeyRanges,
    ) -> Fallible<'a, ()> {
        Box::pin(async move {
            self.coordinator.refresh_or_fail(partitions).await?;
            match since {
                Some(since) => {
                    self.coordinator
                        .wait_for_base(caller, since, partitions, selection)
                        .await
                }
                None => Ok(()),
            }
        })
    }

    fn lacks_position(&self, view: &CutView, since: &Since) -> bool {
        self.coordinator
            .lacking_for(view, since, since.base(), PartitionSet::USER)
            > 0
    }

    fn may_lack_last_writes<'a>(&'a self, since: &'a Since) -> BoxFuture<'a, bool> {
        Box::pin(self.coordinator.may_lack_last_writes(since))
    }

    fn read_page<'a>(
        &'a self,
        caller: &'a Caller,
        page: PageQuery,
        render: RenderPage,
    ) -> Fallible<'a, Erased> {
        let coordinator = Arc::clone(&self.coordinator);
        Box::pin(async move {
            let read = async move { coordinator.read_page(page).await };
            let page = replica_read(caller.account.clone(), read).await?;
            caller.long_read(|| Ok(render(page))).await
        })
    }

    fn read_page_blocking(
        &self,
        runtime: &Handle,
        page: PageQuery,
    ) -> Result<ChangesRead, ServiceError> {
        begin_remote_read(runtime)?;
        runtime.block_on(async {
            let (view, position) = self.coordinator.local.checkpoints.now().await?;
            self.coordinator
                .read_page(PageQuery {
                    view,
                    position,
                    ..page
                })
                .await
        })
    }

    fn message_backlog(
        &self,
        view: &CutView,
        topic: &Topic,
        start: BacklogStart,
    ) -> Result<Box<dyn MessageBacklog>, ServiceError> {
        if let BacklogStart::Position(base) = &start {
            require_base(view, base, topic.partition().into())?;
        }
        let (seen, from) = start.into_parts(topic);
        let upto = view.state.partition(topic.partition()).vector.clone();
        let call = MessagesCall::new(topic, seen, upto, from);
        Ok(Box::new(RemoteBacklog(self.coordinator.clone(), call)))
    }

    fn subscribe(&self, subject: FeedSubject, ranges: KeyRanges) -> Subscription {
        self.followers.subscribe(subject, ranges)
    }
}

impl ReplicaCopies for ShardedReplicas {
    fn copies(&self) -> Result<usize, ServiceError> {
        Ok(self.map().layout.replication_factor.into())
    }

    /// A member may lack some of the partitions of this node.
    fn trusts_reports(&self) -> bool {
        false
    }

    /// Only the replicas of a partition have copies, so none is extra.
    fn extra_copies(&self) -> usize {
        0
    }

    fn live_copies(&self, partitions: PartitionSet) -> Option<usize> {
        let map = self.map();
        let partitions = partitions.intersection(PartitionSet::USER).iter();
        partitions.map(|partition| map.confirming(partition)).min()
    }

    fn check_concern(
        &self,
        concern: WriteConcern,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError> {
        let map = self.map();
        let required = concern.required(map.layout.replication_factor.into());
        let mut partitions = partitions.intersection(PartitionSet::USER).iter();
        let Some(partition) = partitions.find(|partition| map.confirming(*partition) < required)
        else {
            return Ok(());
        };
        Err(ServiceError::NoReplica(format!(
            "the write concern needs {required} replicas, but the owners of partition {partition} \
             are {}; this attempt wrote nothing",
            map.describe_owners(partition)
        )))
    }

    fn stores(&self, partitions: PartitionSet) -> Result<Routes, ServiceError> {
        let map = self.map();
        let nodes = map
            .nodes
            .iter()
            .filter(|(_, node)| node.is_up && !node.is_evicted);
        let shares = nodes.map(|(store, node)| {
            let stored = node.present.union(PartitionSet::SYSTEM);
            (*store, stored.intersection(partitions))
        });
        Ok(shares.collect())
    }

    fn sources(&self, partitions: PartitionSet) -> Result<Routes, ServiceError> {
        self.router.route(partitions)
    }

    /// An evicted store confirms nothing (invariant 20).
    fn check_can_confirm(&self) -> Result<(), ServiceError> {
        let map = self.map();
        if map
            .nodes
            .get(&map.local)
            .is_some_and(|node| node.is_evicted)
        {
            let detail = "this node was forgotten, and has not rejoined yet";
            return Err(ServiceError::NotReplica(detail.to_owned()));
        }
        Ok(())
    }
}
