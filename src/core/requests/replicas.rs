//! The one interface through which requests reach the data, wherever it is.
//!
//! Without a layout, this node is the only replica that a request needs: see `local`. With a
//! layout, other nodes have a part of the data, and the crate `sharding` implements the interface.
//! [`ReplicaSwitch`] is the only place that chooses between the two.
//!
//! The interface has four parts, one for each of its users.
//!
//! The switch chooses for each request, because a running node can get its first layout.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use futures_util::stream::BoxStream;
use grapevine_api::WriteConcern;
use grapevine_cluster::ShardMap;
use grapevine_data::{
    Caller, CommitResult, DataView, MapSearch, Matches, Replies, RequestQuotas, ServiceError,
    Write, WriteList,
};
use grapevine_model::{
    KeyRanges, PartitionId, PartitionSet, Position, Since, Topic, map::FieldFilter,
};
use grapevine_positions::{ChangesRead, CutView};
use grapevine_store::{DeltaBudget, Erased, RequiredWrites, Snapshot};
use grapevine_util::future::BoxFuture;
use tokio::{runtime::Handle, sync::watch};
use uuid::Uuid;

use crate::{
    BacklogStart, FeedSubject, MessageBacklog, ServiceCallError, Session, SharedCommits,
    Subscription,
};

/// The nodes that have the data of users.
pub trait Replicas:
    ReplicaWrites + ReplicaReads + ReplicaChanges + ReplicaCopies + Send + Sync
{
}

/// The future of a step that can fail.
pub type Fallible<'a, T> = BoxFuture<'a, Result<T, ServiceError>>;

/// Some stores, each with some of its partitions.
pub type Routes = BTreeMap<Uuid, PartitionSet>;

/// Counts the writes that are missing in a snapshot.
pub type Lacking<'a> = &'a (dyn Fn(&Snapshot) -> u64 + Sync);

/// Runs a call for some partitions on the node with a store.
pub type PartitionCall<'a> =
    &'a (dyn Fn(Uuid, PartitionSet) -> BoxFuture<'a, Result<(), ServiceCallError>> + Sync);

/// Takes the result of a commit, and stores hints for the writes that have found no replica.
pub type StoreHints<'a> = Box<dyn FnOnce(CommitResult) -> BoxFuture<'a, CommitResult> + Send + 'a>;
/// Turns a page of changes into a response. It may block.
pub type RenderPage = Box<dyn FnOnce(ChangesRead) -> Erased + Send>;

/// The steps of a write, in their order.
pub trait ReplicaWrites {
    /// Orders a request after the earlier writes of its session to `partitions`. Returns those for
    /// which the replicas must still wait.
    fn begin_writing<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> Fallible<'a, RequiredWrites>;

    /// Waits a moment for the versions that a client had read, if this node will make its writes.
    /// If they do not arrive, the client's own edit may be shown as a conflict.
    fn wait_for_versions<'a>(
        &'a self,
        caller: &'a Caller,
        lacking: Lacking<'a>,
    ) -> BoxFuture<'a, ()>;

    /// Does the work that comes before the first commit, if this node will make the writes.
    fn prepare<'a>(&'a self, caller: &'a Caller, writes: WriteList) -> Fallible<'a, WriteList>;

    /// Runs `writes` in their order until a commit is full, and returns when they are durable.
    fn commit<'a>(
        &'a self,
        request: &'a mut WriteRequest<'_>,
        writes: WriteList,
    ) -> Fallible<'a, CommitResult>;

    /// Prepares a batch for the case that no replica can be reached. Call it before the commit.
    /// Returns `None` if the writes need no other node.
    fn prepare_hints<'a>(
        &'a self,
        caller: &'a Caller,
        writes: &WriteList,
    ) -> Option<StoreHints<'a>>;
}

/// The reads of keys and lists.
pub trait ReplicaReads {
    /// Like [`ReplicaWrites::begin_writing`], for a read.
    fn begin_reading<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> Fallible<'a, RequiredWrites>;

    /// Returns the data now. A replica serves it once it has the writes in `needs`.
    fn view(&self, needs: &RequiredWrites) -> Result<DataView, ServiceError>;

    /// Runs commands that only read, from the front of `reads`, until they and their replies have
    /// about `max_bytes`, or a limited token has used its time. Returns their replies, at least
    /// one, and that size.
    fn run_reads<'a>(
        &'a self,
        caller: &'a Caller,
        needs: &'a RequiredWrites,
        reads: &'a mut ReadQueue,
        max_bytes: usize,
    ) -> Fallible<'a, (Replies, usize)>;

    /// Finds one page of the maps that match a query.
    fn search<'a>(
        &'a self,
        caller: &'a Caller,
        needs: RequiredWrites,
        search: MapSearch,
    ) -> Fallible<'a, Matches>;

    /// Runs `call` until it has succeeded for each of `partitions` on one replica.
    fn for_partitions<'a>(
        &'a self,
        partitions: PartitionSet,
        call: PartitionCall<'a>,
    ) -> Fallible<'a, ()>;

    /// Returns how many partitions a call that scans their data should name at most.
    fn partitions_per_call(&self) -> usize;

    /// Returns a stream that has an item whenever `partition` may have changed. It ends when other
    /// replicas take over.
    fn watch(&self, partition: PartitionId) -> BoxStream<'static, ()>;
}

/// The changes for clients that follow the data.
pub trait ReplicaChanges {
    /// Waits until the cut of this node includes `needs`, from [`ReplicaReads::begin_reading`].
    fn wait_for_cut<'a>(&'a self, caller: &'a Caller, needs: RequiredWrites) -> Fallible<'a, ()>;

    /// Makes the cut of this node current in `partitions`, and waits until it includes what the
    /// client has seen of `selection`.
    fn wait_for_position<'a>(
        &'a self,
        caller: &'a Caller,
        since: Option<&'a Since>,
        partitions: PartitionSet,
        selection: &'a KeyRanges,
    ) -> Fallible<'a, ()>;

    /// Returns true if `view` lacks writes that `since` names.
    fn lacks_position(&self, view: &CutView, since: &Since) -> bool;

    /// Returns true if the client may have seen writes that `since` does not name, and that only an
    /// unreachable node has.
    fn may_lack_last_writes<'a>(&'a self, since: &'a Since) -> BoxFuture<'a, bool>;

    /// Reads a page of changes in the turn of `caller`, and returns the result of `render`.
    fn read_page<'a>(
        &'a self,
        caller: &'a Caller,
        page: PageQuery,
        render: RenderPage,
    ) -> Fallible<'a, Erased>;

    /// Reads a page of changes on the thread of a long read.
    fn read_page_blocking(
        &self,
        runtime: &Handle,
        page: PageQuery,
    ) -> Result<ChangesRead, ServiceError>;

    /// Finds the messages in `view` from `start` on. Blocks.
    fn message_backlog(
        &self,
        view: &CutView,
        topic: &Topic,
        start: BacklogStart,
    ) -> Result<Box<dyn MessageBacklog>, ServiceError>;

    /// Subscribes to the changes of `subject` in `ranges` from now on.
    fn subscribe(&self, subject: FeedSubject, ranges: KeyRanges) -> Subscription;
}

/// The stores that can confirm a write, for its write concern.
pub trait ReplicaCopies {
    /// Returns the number of copies that the cluster has of each partition.
    fn copies(&self) -> Result<usize, ServiceError>;

    /// Returns true if a member whose report shows no lag has all writes of this node.
    fn trusts_reports(&self) -> bool;

    /// Returns 1 if the copy on this node is no part of a majority, as on a leaf. Otherwise 0.
    fn extra_copies(&self) -> usize;

    /// Returns the lowest number of stores that can confirm one of `partitions` now; `None` if this
    /// node does not know that.
    fn live_copies(&self, partitions: PartitionSet) -> Option<usize>;

    /// Refuses a write to `partitions` if it is already known that too few stores would confirm it.
    fn check_concern(
        &self,
        concern: WriteConcern,
        partitions: PartitionSet,
    ) -> Result<(), ServiceError>;

    /// Returns each store that may be up, with those of `partitions` that it has.
    fn stores(&self, partitions: PartitionSet) -> Result<Routes, ServiceError>;

    /// Returns the stores that may have served a request for `partitions`, beside that of this
    /// node.
    fn sources(&self, partitions: PartitionSet) -> Result<Routes, ServiceError>;

    /// Refuses to confirm writes while the copy on this node does not count.
    fn check_can_confirm(&self) -> Result<(), ServiceError>;
}

/// Commands that only read, in their order. One that could not be parsed has its error.
pub type ReadQueue = VecDeque<Result<Write, ServiceError>>;

/// The state that all commits of one request share.
pub struct WriteRequest<'a> {
    /// The client, whose rights were checked.
    pub caller: &'a Caller,
    /// The result of [`ReplicaWrites::begin_writing`].
    pub needs: RequiredWrites,
    /// True if the writes must fit into one commit on each replica.
    pub is_batch: bool,
    /// The queue in which the writes may wait for those of other requests.
    pub(crate) shared_commits: Option<&'a SharedCommits>,
    /// The quotas of the writes, from their first commit on this node on.
    pub(crate) quotas: Option<Arc<RequestQuotas>>,
}

/// One page of changes to read.
pub struct PageQuery {
    /// The current cut of this node.
    pub view: CutView,
    /// The position at which the last page ends.
    pub position: Position,
    /// The end of the page before; `None` in a first reading.
    pub since: Option<Since>,
    /// The page ends when it reaches one of these limits.
    pub budget: DeltaBudget,
    /// The keys that the client wants and may read.
    pub selection: KeyRanges,
    /// Prefixes with their field filters, if the page may lack the maps that do not match.
    pub filters: Vec<(String, FieldFilter)>,
}

/// The shard map of the cluster; `None` until it has a layout. That never changes back.
pub type ShardMaps = watch::Receiver<Option<Arc<ShardMap>>>;

/// Chooses the replicas for each request. A running node can get its first layout at any time.
pub struct ReplicaSwitch {
    local: Arc<dyn Replicas>,
    sharded: Arc<dyn Replicas>,
    shard_maps: ShardMaps,
}

impl ReplicaSwitch {
    /// Uses `local` until `shard_maps` has a map, and `sharded` from then on.
    #[must_use]
    pub fn new(
        local: Arc<dyn Replicas>,
        sharded: Arc<dyn Replicas>,
        shard_maps: ShardMaps,
    ) -> Self {
        Self {
            local,
            sharded,
            shard_maps,
        }
    }

    /// Returns the replicas for a request that begins now.
    pub(crate) fn current(&self) -> &dyn Replicas {
        if self.shard_maps.borrow().is_some() {
            &*self.sharded
        } else {
            &*self.local
        }
    }

    /// Returns the replicas whose writes `view` describes.
    pub(crate) fn for_view(&self, view: &CutView) -> &dyn Replicas {
        if view.is_sharded() {
            &*self.sharded
        } else {
            &*self.local
        }
    }
}

/// Returns a stream with an item for each later change of `channel`. It never ends.
pub fn change_stream<T: Send + Sync + 'static>(
    mut channel: watch::Receiver<T>,
) -> BoxStream<'static, ()> {
    channel.mark_unchanged();
    let next = |mut channel: watch::Receiver<T>| async move {
        if channel.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
        Some(((), channel))
    };
    Box::pin(futures_util::stream::unfold(channel, next))
}
