//! Reads: what a client can see of the data that this node holds at one moment.

use std::time::Duration;

use grapevine_api::{Counter, Tally};
use grapevine_crdt::{Entity, PnCounter};
use grapevine_model::{Collection, EntityId, PartitionId, PartitionSet, kv::KeyValue, set::SetKey};
use grapevine_store::Listing;
use tokio::time::{Instant, timeout_at};

use super::{
    Caller, DataView, Page, PageBuilder, PageRequest, Service, ServiceError, Session, long_read,
    sets::read_set, to_api,
};

/// The number of rows that a page fetches in advance beside those of its items.
const EXTRA_ROWS: usize = 32;

/// The data that a client may see. Without a layout, it is one snapshot of this node.
#[derive(Clone)]
pub struct Reader {
    /// The data. Its reads do not check the rights of the client.
    pub view: DataView,
    /// The client.
    pub caller: Caller,
    /// The time of the read (milliseconds since 1970).
    pub now_ms: u64,
}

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

    /// Like [`Self::read`], for the entity `id`. If that belongs to a set, the reader has its state.
    pub async fn read_entity(
        &self,
        caller: &Caller,
        session: &Session,
        id: &EntityId,
    ) -> Result<Reader, ServiceError> {
        let reader = self.read_partition(caller, session, id.partition()).await?;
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
    }

    async fn read_partitions(
        &self,
        caller: &Caller,
        session: &Session,
        partitions: PartitionSet,
    ) -> Result<Reader, ServiceError> {
        let needs = self.begin_reading(caller, session, partitions).await?;
        Ok(Reader {
            view: self.view_with(needs)?,
            caller: caller.clone(),
            now_ms: self.clock.unix_ms(),
        })
    }

    /// Returns the data of this node now. With a layout, that includes only some partitions.
    pub(super) fn reader(&self, caller: &Caller) -> Reader {
        Reader {
            view: DataView::Local(self.store.snapshot()),
            caller: caller.clone(),
            now_ms: self.clock.unix_ms(),
        }
    }

    /// Waits until a counter stands at `least` or higher, at most for `wait`, and returns it.
    pub async fn wait_for_counter(
        &self,
        caller: &Caller,
        id: &EntityId,
        least: i128,
        wait: Duration,
    ) -> Result<Counter, ServiceError> {
        let deadline = Instant::now() + wait;
        let mut commits = self.store.changes();
        let Some(permit) = self.counting.try_acquire(caller) else {
            let detail = "too many requests wait for counters of this node; try again";
            return Err(ServiceError::Overloaded(detail.to_owned()));
        };
        let (known, partitions) = (&self.router.known, PartitionSet::from(id.partition()));
        let (mut shards, mut advances) = (self.router.changes(), known.advances(partitions));
        let mut following = None;
        loop {
            commits.mark_unchanged();
            advances.mark_unchanged();
            if following.is_none() && shards.borrow_and_update().is_some() {
                following = Some(known.follow(partitions));
            }
            let counter = self
                .read_entity(caller, &Session::default(), id)
                .await?
                .counter(id)?;
            if counter.value >= least {
                return Ok(counter);
            }
            let changed = timeout_at(deadline, async {
                permit.pause().await;
                tokio::select! {
                    changed = commits.changed(), if following.is_none() => changed,
                    Ok(()) = shards.changed(), if following.is_none() => Ok(()),
                    changed = advances.changed() => changed,
                }
            });
            let changed = self.unless_closing(changed).await?;
            if !matches!(changed, Ok(Ok(()))) {
                let (value, expected) = (counter.value, least);
                return Err(ServiceError::NotReached { value, expected });
            }
        }
    }
}

impl Reader {
    /// Returns an entity; an empty one if nothing is stored.
    pub fn entity(&self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.caller.check(id)?;
        Ok(self.view.entity(id)?.unwrap_or_default())
    }

    /// Runs `read` as a long read. It fills a page of at most `limit` items, and has no other
    /// effect.
    pub async fn page<T: Send + 'static>(
        self,
        limit: usize,
        read: impl Fn(&Self) -> Result<T, ServiceError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        long_read(move || {
            let rows = limit.saturating_add(EXTRA_ROWS);
            let complete = self.view.read_ahead(rows, || read(&self))?;
            complete.unwrap_or_else(|| read(&self))
        })
        .await
    }

    /// Lists the entities of `collection`. `show` renders one, or returns `None` if it is hidden.
    pub async fn list(
        self,
        collection: Collection,
        request: PageRequest,
        show: impl Fn(&Self, &EntityId, &Entity) -> Result<Option<Vec<u8>>, ServiceError>
        + Send
        + 'static,
    ) -> Result<Page, ServiceError> {
        let Some(prefix) = self.caller.narrow(collection, &request.prefix)? else {
            return Ok(Page::default());
        };
        self.page(request.limit, move |reader| {
            let listing = Listing {
                collection,
                prefix: &prefix,
                after: request.after.as_deref(),
            };
            let mut page = PageBuilder::new(request.limit);
            reader.view.list(&listing, &mut |id, entity| {
                let flow = page.take(id.key(), || show(reader, &id, &entity));
                page.count(&entity);
                flow
            })?;
            page.finish()
        })
        .await
    }

    /// Reads a key-value. `use_value` gets the value, or `None` if there is none.
    pub fn value<T>(
        &self,
        id: &EntityId,
        use_value: impl FnOnce(Option<KeyValue<'_>>) -> T,
    ) -> Result<T, ServiceError> {
        let entity = self.entity(id)?;
        Ok(use_value(KeyValue::read(&entity, self.now_ms)))
    }

    /// Lists key-values.
    pub async fn values(
        self,
        request: PageRequest,
        render: impl Fn(&str, &KeyValue<'_>) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        self.list(Collection::Kv, request, move |reader, id, entity| {
            let value = KeyValue::read(entity, reader.now_ms);
            value.map(|value| render(id.key(), &value)).transpose()
        })
        .await
    }

    /// Returns a counter. One that was never changed stands at 0.
    pub fn counter(&self, id: &EntityId) -> Result<Counter, ServiceError> {
        Ok(to_api::counter(id.key(), &self.entity(id)?))
    }

    /// Lists counters.
    pub async fn counters(
        self,
        request: PageRequest,
        render: impl Fn(&Counter) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        self.list(Collection::Counters, request, move |_, id, entity| {
            let counter = entity
                .is_visible()
                .then(|| to_api::counter(id.key(), entity));
            counter.as_ref().map(&render).transpose()
        })
        .await
    }

    /// Returns the external counts of a counter, in the order of their writers.
    pub fn tallies(&self, id: &EntityId) -> Result<Vec<Tally>, ServiceError> {
        let entity = self.entity(id)?;
        Ok(PnCounter::new(&entity)
            .tallies()
            .map(to_api::tally)
            .collect())
    }

    /// Returns the external count of a writer, if it has sent one.
    pub fn tally(&self, id: &EntityId, writer: &str) -> Result<Option<Tally>, ServiceError> {
        let entity = self.entity(id)?;
        Ok(PnCounter::new(&entity).tally(writer).map(to_api::tally))
    }
}
