//! Begins reads: waits for the writes of the session, and gives the request its view of the data.

pub(crate) mod conflicts;
pub(crate) mod counters;
pub(crate) mod files;
pub(crate) mod maps;
pub(crate) mod node_names;
pub(crate) mod shares;

use std::sync::{Arc, Mutex};

use derive_more::Constructor;
use futures_util::TryFutureExt as _;
use grapevine_cluster::calls::Handler;
use grapevine_crdt::raw::Entity;
use grapevine_data::{Caller, DataView, Reader, Replies, ServiceError, read_set};
use grapevine_model::{EntityId, PartitionId, PartitionSet, Role, set::SetKey};
use grapevine_store::RequiredWrites;
use grapevine_util::{future::BoxFuture, mutex::lock};
use tokio::runtime::Handle;

use crate::{Calls, ReadQueue, ReplicaSwitch, ServiceCall, Session};

/// Gives requests their view of the data.
#[derive(Constructor)]
pub struct Reads {
    pub(crate) replicas: Arc<ReplicaSwitch>,
    calls: Arc<Calls>,
}

impl Reads {
    /// Returns a reader for lists. It shows the writes of the session.
    pub async fn read(&self, caller: &Caller, session: &Session) -> Result<Reader, ServiceError> {
        self.read_partitions(caller, session, PartitionSet::USER)
            .await
    }

    /// Like [`Self::read`], for lists within one partition, such as the members of a set.
    pub async fn read_partition(
        &self,
        caller: &Caller,
        session: &Session,
        partition: PartitionId,
    ) -> Result<Reader, ServiceError> {
        self.read_partitions(caller, session, partition.into())
            .await
    }

    /// Like [`Self::read`], for the entity `id`. If that belongs to a set, the reader has its
    /// state.
    pub fn read_entity<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        id: &'a EntityId,
    ) -> BoxFuture<'a, Result<Reader, ServiceError>> {
        Box::pin(async move {
            let needs = self
                .begin_reading(caller, session, id.partition().into())
                .await?;
            // Hundreds of requests may have waited for the same write, and the entity may be large.
            let _turn = match &caller.account {
                Some(account) => Some(Box::pin(account.handlers.acquire()).await),
                None => None,
            };
            let view = self.view_with(&needs)?.skip_damaged(caller.skips_damaged);
            let reader = Reader::new(caller, view);
            let view = &reader.view;
            if matches!(view, DataView::Cluster(_)) {
                // A refused client must not learn which partitions are reachable.
                caller.rights().check(id)?;
                view.resolve(|| {
                    if let Some(set) = SetKey::from_id(id) {
                        read_set(view, &set, reader.now_ms)?;
                    }
                    Ok(view.entity(id).map(drop)?)
                })
                .await?;
            }
            Ok(reader)
        })
    }

    async fn read_partitions(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Reader, ServiceError> {
        let needs = self.begin_reading(caller, session, partitions).await?;
        let view = self.view_with(&needs)?.skip_damaged(caller.skips_damaged);
        Ok(Reader::new(caller, view))
    }

    /// Orders a read of `partitions` after the writes of the session. Returns the writes that its
    /// view must have.
    pub async fn begin_reading(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<RequiredWrites, ServiceError> {
        caller.rights().require(Role::Read)?;
        if session.token.is_none() {
            return Ok(RequiredWrites::default());
        }
        let replicas = self.replicas.current();
        let needs = replicas.begin_reading(caller, session, partitions).await?;
        shares::check_shares(replicas, caller).await?;
        Ok(needs)
    }

    /// Returns the data now. A replica serves it once it has the writes in `needs`.
    pub fn view_with(&self, needs: &RequiredWrites) -> Result<DataView, ServiceError> {
        self.replicas.current().view(needs)
    }

    /// Returns the data now, for a request without a session.
    pub fn view(&self) -> Result<DataView, ServiceError> {
        self.view_with(&RequiredWrites::default())
    }

    /// Like [`Self::view`], and fetches the entity `id`.
    pub async fn view_entity(&self, id: &EntityId) -> Result<(DataView, Entity), ServiceError> {
        let view = self.view()?;
        let entity = view.resolve(|| Ok(view.entity(id)?)).await?;
        Ok((view, entity.unwrap_or_default()))
    }

    /// Returns a source of views that show the writes in `needs`.
    #[must_use]
    pub fn view_source(&self, needs: RequiredWrites) -> ViewSource {
        ViewSource {
            replicas: self.replicas.clone(),
            runtime: Handle::current(),
            skips_damaged: false,
            needs: needs.into(),
        }
    }

    /// See [`ReplicaReads::run_reads`](crate::ReplicaReads::run_reads).
    pub async fn run_reads(
        &self,
        caller: &Caller,
        reads: &mut ReadQueue,
        max_bytes: usize,
    ) -> Result<(Replies, usize), ServiceError> {
        caller.rights().require(Role::Read)?;
        let needs = RequiredWrites::default();
        self.replicas
            .current()
            .run_reads(caller, &needs, reads, max_bytes)
            .await
    }

    /// Runs the call that `for_partitions` returns once for each of `partitions`, on some replicas.
    /// On this node, `handler` runs it. Returns all responses.
    pub async fn call_for_partitions<C: ServiceCall>(
        &self,
        handler: &impl Handler<C>,
        partitions: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C + Sync,
    ) -> Result<Vec<C::Response>, ServiceError> {
        let responses = Mutex::new(Vec::new());
        let run = |store, partitions| -> BoxFuture<'_, _> {
            let call = self.calls.call(
                handler,
                store,
                for_partitions(partitions),
                self.calls.timeout,
            );
            Box::pin(call.map_ok(|response| lock(&responses).push(response)))
        };
        self.replicas
            .current()
            .for_partitions(partitions, &run)
            .await?;
        Ok(std::mem::take(&mut *lock(&responses)))
    }
}

/// Makes a new view for each part of a long response, so that none is kept for long.
#[derive(Clone)]
pub struct ViewSource {
    pub(crate) replicas: Arc<ReplicaSwitch>,
    runtime: Handle,
    skips_damaged: bool,
    needs: Arc<RequiredWrites>,
}

impl ViewSource {
    /// Makes the views leave damaged entities out, if `caller` accepts that.
    #[must_use]
    pub const fn for_caller(mut self, caller: &Caller) -> Self {
        self.skips_damaged = caller.skips_damaged;
        self
    }

    /// Returns the data now. It works on any thread.
    pub fn view(&self) -> Result<DataView, ServiceError> {
        let _runtime = self.runtime.enter();
        let view = self.replicas.current().view(&self.needs)?;
        Ok(view.skip_damaged(self.skips_damaged))
    }
}
