//! The data of users as one request reads it: a local snapshot, or the rows of the whole cluster.

use std::{fmt::Debug, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet};
use grapevine_store::{
    Listing, RowRange, Rows, Snapshot, Store, StoreError, Table, Visit, list_families, read_entity,
};
use grapevine_util::future::BoxFuture;

use crate::ServiceError;

/// Gets the entities of a list, until it breaks.
pub type VisitEntity<'a> = dyn FnMut(EntityId, Entity) -> ControlFlow<()> + 'a;

/// The data of users as one request reads it. Cheap to clone.
#[derive(Clone, Debug)]
pub enum DataView {
    /// The cluster has no layout, so this node has everything.
    Local(Arc<Snapshot>),
    /// Reads may block, and belong in a long read, or in [`DataView::resolve`].
    Cluster(Arc<dyn RemoteRows>),
}

/// Reads rows. It may run several times, so it must have no other effect than its result.
pub type RepeatableRead<'a> = &'a mut (dyn FnMut() + Send);

/// The rows of the whole cluster, for one request. They are not one snapshot.
///
/// Reading a row that was not fetched yet blocks. So async code *speculates*: it runs as if such
/// rows did not exist, the missed rows are fetched together, and it runs again.
pub trait RemoteRows: Rows + Debug + Send + Sync {
    /// Runs `read` until it misses no row.
    fn resolve<'a>(&'a self, read: RepeatableRead<'a>) -> BoxFuture<'a, Result<(), ServiceError>>;

    /// Fetches rows that `read` will need: about `rows` in the first round, and more in each
    /// further one. Returns true if `read` missed no row in the end.
    fn prefetch<'a>(
        &'a self,
        rows: usize,
        read: RepeatableRead<'a>,
    ) -> BoxFuture<'a, Result<bool, ServiceError>>;

    /// Like [`Self::prefetch`], on the thread of a long read.
    fn prefetch_blocking(&self, rows: usize, read: &mut dyn FnMut()) -> Result<bool, ServiceError>;

    /// Returns the first error of a read that blocked.
    fn check(&self) -> Result<(), ServiceError>;

    /// Lets the replicas leave their damaged entities out.
    fn skip_damaged(&self);

    /// Drops an entity from the cache, because it has changed.
    fn forget(&self, id: &EntityId);

    /// Calls `visit` for the entities of `listing` in the order of their keys, until it breaks.
    fn list_entities(
        &self,
        listing: &Listing<'_>,
        visit: &mut VisitEntity<'_>,
    ) -> Result<(), StoreError>;

    /// Like [`list_families`].
    fn list_families(
        &self,
        listing: &Listing<'_>,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), StoreError>;
}

impl DataView {
    /// Refuses a snapshot that lacks a partition, because a first layout has just moved it.
    pub fn from_complete(snapshot: Arc<Snapshot>) -> Result<Self, ServiceError> {
        snapshot.require(PartitionSet::ALL)?;
        Ok(Self::Local(snapshot))
    }

    /// Leaves the damaged entities out if `skips_damaged` is true. Call it before the first read.
    #[must_use]
    pub fn skip_damaged(mut self, skips_damaged: bool) -> Self {
        match &mut self {
            _ if !skips_damaged => {}
            Self::Local(snapshot) => *snapshot = Arc::new(snapshot.without_damaged()),
            Self::Cluster(rows) => rows.skip_damaged(),
        }
        self
    }

    /// Returns the stored cells of an entity, hidden or not; `None` if there are none.
    pub fn entity(&self, id: &EntityId) -> Result<Option<Entity>, StoreError> {
        match self {
            Self::Local(snapshot) => snapshot.entity(id),
            Self::Cluster(rows) => read_entity(&**rows, id),
        }
    }

    /// Returns the result of `read`, without blocking. With a layout, `read` runs several times,
    /// until the rows that it reads are fetched.
    pub async fn resolve<T: Send>(
        &self,
        read: impl Fn() -> Result<T, ServiceError> + Send + Sync,
    ) -> Result<T, ServiceError> {
        match self {
            Self::Local(_) => read(),
            Self::Cluster(rows) => {
                let mut result = None;
                rows.resolve(&mut || result = Some(read())).await?;
                result.expect("the read has run")
            }
        }
    }

    /// Fetches, in a few rounds of calls, the rows that `read` will need. It reads about `rows`
    /// rows. Without a layout, `read` does not run.
    pub async fn prefetch<T>(
        &self,
        rows: usize,
        read: impl Fn() -> T + Send + Sync,
    ) -> Result<(), ServiceError> {
        match self {
            Self::Local(_) => Ok(()),
            Self::Cluster(cluster) => cluster.prefetch(rows, &mut || drop(read())).await.map(drop),
        }
    }

    /// Like [`Self::prefetch`], on the thread of a long read. Returns the result of `read` if all
    /// its rows were fetched.
    pub fn read_ahead<T>(
        &self,
        rows: usize,
        read: impl Fn() -> T,
    ) -> Result<Option<T>, ServiceError> {
        let Self::Cluster(cluster) = self else {
            return Ok(None);
        };
        let mut result = None;
        let is_complete = cluster.prefetch_blocking(rows, &mut || result = Some(read()))?;
        Ok(result.filter(|_| is_complete))
    }

    /// Returns an error if some read from another node has failed, also if its caller ignored that.
    pub fn check(&self) -> Result<(), ServiceError> {
        match self {
            Self::Local(_) => Ok(()),
            Self::Cluster(rows) => rows.check(),
        }
    }

    /// Makes the view show the changes that this request has made to the entities `ids`.
    pub fn refresh(&mut self, store: &Store, ids: &[EntityId]) -> Result<(), StoreError> {
        match self {
            Self::Local(snapshot) => {
                *snapshot = store.snapshot();
                snapshot.require(PartitionSet::ALL)?;
            }
            Self::Cluster(rows) => ids.iter().for_each(|id| rows.forget(id)),
        }
        Ok(())
    }

    /// Like [`Snapshot::list`].
    pub fn list(
        &self,
        listing: &Listing<'_>,
        visit: &mut VisitEntity<'_>,
    ) -> Result<(), StoreError> {
        match self {
            Self::Local(snapshot) => snapshot.list(listing, visit),
            Self::Cluster(rows) => rows.list_entities(listing, visit),
        }
    }

    /// Like [`list_families`].
    pub(crate) fn list_families(
        &self,
        listing: &Listing<'_>,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let collection = listing.collection;
        let prefix = listing.prefix;
        let after = listing.after;
        match self {
            Self::Local(snapshot) => {
                list_families(&**snapshot, collection, prefix, after, &mut |name, _| {
                    visit(name)
                })
            }
            Self::Cluster(rows) => rows.list_families(listing, visit),
        }
    }

    fn rows(&self) -> &dyn Rows {
        match self {
            Self::Local(snapshot) => &**snapshot,
            Self::Cluster(rows) => &**rows,
        }
    }
}

impl Rows for DataView {
    fn damaged(&self) -> &[EntityId] {
        self.rows().damaged()
    }

    fn may_have_keys(&self, partition: PartitionId, collection: Collection) -> bool {
        self.rows().may_have_keys(partition, collection)
    }

    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows().get(table, key)
    }

    fn scan(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.rows().scan(range, visit)
    }

    fn scan_reversed(&self, range: RowRange<'_>, visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.rows().scan_reversed(range, visit)
    }
}
