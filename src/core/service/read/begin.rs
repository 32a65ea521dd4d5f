//! Begins reads: waits for the writes of the session, and gives the request its view of the data.
//!
//! This file chooses between this node and the replicas for every read of keys and lists.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use grapevine_api::Counter;
use grapevine_crdt::raw::Entity;
use grapevine_model::{EntityId, PartitionId, PartitionSet, Role, set::SetKey};
use grapevine_positions::RequiredWrites;
use grapevine_store::{Snapshot, Store, run_blocking};
use grapevine_util::future::BoxFuture;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout_at},
};

use crate::{
    Caller, Coordinator, CounterCommand, DataView, Reader, Service, ServiceError, Session,
    access::LimitKind,
    read_set,
    sharding::{ClusterRows, Commits},
    write::{Reply, Write},
};

impl Service {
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
            let view = self.view_with(needs)?.skip_damaged(caller.skips_damaged);
            let reader = Reader::new(caller, view);
            let view = &reader.view;
            if matches!(view, DataView::Cluster(_)) {
                // A refused client must not learn which partitions are reachable.
                caller.check(id)?;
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
        let view = self.view_with(needs)?.skip_damaged(caller.skips_damaged);
        Ok(Reader::new(caller, view))
    }

    /// Waits until this node has the writes of the session. With a layout, it returns those to
    /// `partitions` instead, and their replicas wait.
    pub fn begin_reading<'a>(
        &'a self,
        caller: &'a Caller,
        session: &'a Session,
        partitions: PartitionSet,
    ) -> BoxFuture<'a, Result<Option<RequiredWrites>, ServiceError>> {
        Box::pin(async move {
            caller.require(Role::Read)?;
            if self.is_sharded() {
                let coordinator = Coordinator::new(self);
                let needs =
                    Box::pin(coordinator.required_writes(caller, session, partitions)).await?;
                Box::pin(coordinator.verify_writes(caller, &needs)).await?;
                return Ok(Some(needs));
            }
            if let Some(token) = &session.token {
                let lacking = |snapshot: &Snapshot| self.sessions.lacking(token, snapshot);
                self.sessions.wait_until(caller, lacking).await?;
            }
            Ok(None)
        })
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
            skips_damaged: false,
            needs: needs.unwrap_or_default().into(),
        }
    }

    /// Returns a counter. One that was never changed stands at 0.
    pub async fn counter(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Counter, ServiceError> {
        let partitions = id.partition().into();
        if self.is_sharded()
            && let Some(needs) = self.begin_reading(caller, session, partitions).await?
        {
            // A refused client must not learn which partitions are reachable.
            caller.check(id)?;
            let read = vec![Ok(Write::new(id.clone(), CounterCommand::Read))];
            let mut outcomes = self.forward(caller, &needs, read, Commits::None).await;
            return match outcomes.pop().flatten().transpose()? {
                Some((Reply::Counter(counter), _)) => Ok(counter),
                _ => Err(ServiceError::internal("the replica has sent no counter")),
            };
        }
        self.read_entity(caller, session, id).await?.counter(id)
    }

    /// Runs [`Reader::corrected_counter`] here, or on a replica.
    async fn corrected_counter(
        &self,
        caller: &Caller,
        id: &EntityId,
    ) -> Result<Counter, ServiceError> {
        let id = id.clone();
        if let view @ DataView::Local(_) = self.view()? {
            let reader = Reader::new(caller, view);
            let read = move || reader.corrected_counter(&id);
            if caller.is_user() {
                return caller.long_read(read).await;
            }
            return run_blocking(read).await.map_err(ServiceError::internal)?;
        }
        let read = Write::new(id, CounterCommand::ReadCorrected);
        let needs = RequiredWrites::default();
        let mut outcomes = self
            .forward(caller, &needs, vec![Ok(read)], Commits::None)
            .await;
        match outcomes.pop().flatten().transpose()? {
            Some((Reply::Counter(counter), _)) => Ok(counter),
            _ => Err(ServiceError::internal("the replica has sent no counter")),
        }
    }

    /// Waits until a counter stands at `least` or higher, at most for `wait`, and returns it.
    ///
    /// A request that two nodes have accepted counts once.
    pub async fn wait_for_counter(
        &self,
        caller: &Caller,
        id: &EntityId,
        least: i128,
        wait: Duration,
    ) -> Result<Counter, ServiceError> {
        let deadline = Instant::now() + wait;
        let mut commits = self.store.changes();
        let permits = &self.limits.counters;
        let Some(permit) = permits.try_acquire(&caller.principal, &caller.source) else {
            let detail = "too many requests wait for counters of this node; try again";
            let error = ServiceError::Overloaded(detail.to_owned());
            return Err(caller.refuse_share(LimitKind::Waits, error));
        };
        let known = &self.router.known;
        let partitions = PartitionSet::from(id.partition());
        let mut shards = self.router.changes();
        let mut advances = known.advances(partitions);
        let mut following = None;
        let mut can_wait = !wait.is_zero();
        loop {
            commits.mark_unchanged();
            advances.mark_unchanged();
            if following.is_none() && shards.borrow_and_update().is_some() {
                following = Some(known.follow(partitions));
            }
            let mut value = self.counter(caller, &Session::default(), id).await?.value;
            if value >= least {
                let counter = self.corrected_counter(caller, id).await?;
                if counter.value >= least {
                    return Ok(counter);
                }
                value = counter.value;
            }
            if !can_wait {
                let expected = least;
                return Err(ServiceError::NotReached { value, expected });
            }
            let changed = timeout_at(deadline, async {
                permit.pause().await;
                tokio::select! {
                    changed = commits.changed(), if following.is_none() => changed,
                    Ok(()) = shards.changed(), if following.is_none() => Ok(()),
                    changed = advances.changed() => changed,
                }
            });
            let changed = self.local.unless_closing(changed).await?;
            can_wait = matches!(changed, Ok(Ok(())));
        }
    }
}

/// Makes a new view for each part of a long response, so that none is kept for long.
#[derive(Clone)]
pub struct ViewSource {
    store: Store,
    service: Weak<Service>,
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

    /// Returns the data now.
    pub fn view(&self) -> Result<DataView, ServiceError> {
        let view = match self.service.upgrade() {
            Some(service) => service.choose_view(|service| {
                ClusterRows::new(service, self.runtime.clone(), Arc::clone(&self.needs))
            })?,
            None => DataView::from_complete(self.store.snapshot())?,
        };
        Ok(view.skip_damaged(self.skips_damaged))
    }
}
