//! The data of users as one request reads it: a local snapshot, or the rows of the whole cluster.
//!
//! This file chooses between the two for every read of keys and lists.

use std::{
    ops::ControlFlow,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use grapevine_crdt::Entity;
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet, Role};
use grapevine_positions::RequiredWrites;
use grapevine_store::{
    Listing, Rows, Snapshot, Store, StoreError, Table, Visit, list_groups, read_entity,
};
use tokio::runtime::Handle;

use crate::{Caller, Service, ServiceError, Session, sharding::ClusterRows};

type VisitEntity<'a> = dyn FnMut(EntityId, Entity) -> ControlFlow<()> + 'a;

/// The data of users as one request reads it. Cheap to clone.
#[derive(Clone, Debug)]
pub enum DataView {
    /// The cluster has no layout, so this node has everything.
    Local(Arc<Snapshot>),
    /// Reads may block, and belong in a long read, or in [`DataView::resolve`].
    Cluster(Arc<ClusterRows>),
}

/// Makes a new view for each part of a long response, so that none is kept for long.
#[derive(Clone)]
pub struct ViewSource {
    store: Store,
    service: Weak<Service>,
    runtime: Handle,
    needs: Arc<RequiredWrites>,
}

impl Service {
    /// Waits until this node has the writes of the session. With a layout, it returns those to
    /// `partitions` instead, and their replicas wait.
    pub async fn begin_reading(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Option<RequiredWrites>, ServiceError> {
        caller.require(Role::Read)?;
        if self.is_sharded() {
            return Box::pin(self.needs(caller, session, partitions))
                .await
                .map(Some);
        }
        self.wait_for_session(caller, session).await.map(|()| None)
    }

    /// Returns the data now. A replica serves it once it has the writes in `needs`.
    pub fn view_with(&self, needs: Option<RequiredWrites>) -> Result<DataView, ServiceError> {
        self.choose_view(|service| {
            ClusterRows::new(service, Handle::current(), needs.unwrap_or_default().into())
        })
    }

    /// Returns a snapshot of this node. With a layout, it returns the result of `cluster_rows`.
    fn choose_view(
        &self,
        cluster_rows: impl FnOnce(Arc<Self>) -> ClusterRows,
    ) -> Result<DataView, ServiceError> {
        let snapshot = self.store.snapshot();
        if !self.is_sharded() {
            return DataView::from_complete(snapshot);
        }
        let service = self.shared().ok_or_else(ServiceError::closing)?;
        Ok(DataView::Cluster(Arc::new(cluster_rows(service))))
    }

    /// Returns the data now, for a request without a session.
    pub fn view(&self) -> Result<DataView, ServiceError> {
        self.view_with(None)
    }

    /// Like [`Self::view`], and fetches the entity `id`.
    pub async fn view_entity(&self, id: &EntityId) -> Result<(DataView, Entity), ServiceError> {
        let view = self.view()?;
        let entity = view.resolve(|| Ok(view.entity(id)?)).await?;
        Ok((view, entity.unwrap_or_default()))
    }

    /// Returns a source of views that show the writes in `needs`.
    pub fn view_source(&self, needs: Option<RequiredWrites>) -> ViewSource {
        ViewSource {
            store: self.store.clone(),
            service: self.this.get().cloned().unwrap_or_default(),
            runtime: Handle::current(),
            needs: needs.unwrap_or_default().into(),
        }
    }
}

impl ViewSource {
    /// Returns the data now.
    pub fn view(&self) -> Result<DataView, ServiceError> {
        let Some(service) = self.service.upgrade() else {
            return DataView::from_complete(self.store.snapshot());
        };
        service.choose_view(|service| {
            ClusterRows::new(service, self.runtime.clone(), Arc::clone(&self.needs))
        })
    }
}

impl DataView {
    /// Refuses a snapshot that lacks a partition, because a first layout has just moved it.
    fn from_complete(snapshot: Arc<Snapshot>) -> Result<Self, ServiceError> {
        snapshot.require(PartitionSet::ALL)?;
        Ok(Self::Local(snapshot))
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
            Self::Cluster(rows) => Box::pin(rows.resolve(read)).await?,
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
            Self::Cluster(cluster) => Box::pin(cluster.read_ahead(rows, || drop(read())))
                .await
                .map(drop),
        }
    }

    /// Like [`Self::prefetch`], on the thread of a long read. Returns the result of `read` if all
    /// its rows were fetched.
    pub fn read_ahead<T>(
        &self,
        rows: usize,
        read: impl Fn() -> T,
    ) -> Result<Option<T>, ServiceError> {
        match self {
            Self::Cluster(cluster) if !cluster.is_speculating() => {
                cluster.block_on(cluster.read_ahead(rows, read))
            }
            Self::Cluster(_) | Self::Local(_) => Ok(None),
        }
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
            Self::Cluster(rows) => rows.list_entities(listing, false, visit),
        }
    }

    /// Like [`Snapshot::list_conflicting`].
    pub fn list_conflicting(
        &self,
        collection: Collection,
        after: Option<&str>,
        visit: &mut VisitEntity<'_>,
    ) -> Result<(), StoreError> {
        let listing = Listing {
            collection,
            prefix: "",
            after,
        };
        match self {
            Self::Local(snapshot) => snapshot.list_conflicting(collection, after, visit),
            Self::Cluster(rows) => rows.list_entities(&listing, true, visit),
        }
    }

    /// Like [`list_groups`].
    pub(crate) fn list_groups(
        &self,
        listing: &Listing<'_>,
        visit: &mut dyn FnMut(&str, PartitionId) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let (collection, prefix, after) = (listing.collection, listing.prefix, listing.after);
        match self {
            Self::Local(snapshot) => list_groups(&**snapshot, collection, prefix, after, visit),
            Self::Cluster(rows) => rows.list_groups(listing, visit),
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
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows().get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        exclusive: bool,
        to: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows().scan(table, from, exclusive, to, visit)
    }

    fn scan_reversed(
        &self,
        table: Table,
        from: &[u8],
        exclusive: bool,
        to: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows().scan_reversed(table, from, exclusive, to, visit)
    }
}
