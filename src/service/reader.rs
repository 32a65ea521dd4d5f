//! Reads: what a client can see of the data that this node holds at one moment.

use std::{
    sync::{Arc, LazyLock},
    thread::available_parallelism,
    time::Duration,
};

use grapevine_crdt::Entity;
use grapevine_model::{Collection, Counter, EntityId, Role, Tally, counter, kv::KeyValue};
use grapevine_store::{Listing, Snapshot};
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use super::{Caller, Page, PageBuilder, PageRequest, Service, ServiceError, Session};

/// Long reads run a few at a time. One core stays free for writes, peers and short requests,
/// however many lists are requested at once.
static LONG_READS: LazyLock<Arc<Semaphore>> = LazyLock::new(|| {
    let processors = available_parallelism().map_or(1, usize::from);
    Arc::new(Semaphore::new(processors.saturating_sub(1).max(1)))
});

/// Runs `read`, which may block, once it has a permit, and returns its result.
pub async fn long_read<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, ServiceError> {
    let permit = Arc::clone(&LONG_READS).acquire_owned().await;
    let permit = permit.map_err(ServiceError::internal)?;
    let read = spawn_blocking(move || {
        let read = read();
        drop(permit);
        read
    });
    read.await.map_err(ServiceError::internal)?
}

/// What this node holds at one moment, as far as a client may see it.
#[derive(Clone)]
pub struct Reader {
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) caller: Caller,
    pub(super) now_ms: u64,
}

impl Service {
    /// Waits until this node holds what the session has written and read, and returns what it holds
    /// then.
    pub async fn read(&self, caller: &Caller, session: &Session) -> Result<Reader, ServiceError> {
        caller.require(Role::Read)?;
        self.wait_for_session(caller, session).await?;
        Ok(self.reader(caller))
    }

    /// Returns what this node holds now.
    pub(super) fn reader(&self, caller: &Caller) -> Reader {
        Reader {
            snapshot: self.store.snapshot(),
            caller: caller.clone(),
            now_ms: self.clock.unix_ms(),
        }
    }
}

impl Service {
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
        loop {
            commits.borrow_and_update();
            let counter = self.reader(caller).counter(id)?;
            if counter.value >= least {
                return Ok(counter);
            }
            let changed = timeout_at(deadline, async {
                permit.pause().await;
                commits.changed().await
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
    pub(super) fn entity(&self, id: &EntityId) -> Result<Entity, ServiceError> {
        self.caller.check(id)?;
        Ok(self.snapshot.entity(id)?.unwrap_or_default())
    }

    /// Lists the entities of `collection`. `show` renders one, or returns `None` if it is hidden.
    pub(super) async fn list(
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
        long_read(move || {
            let listing = Listing {
                collection,
                prefix: &prefix,
                after: request.after.as_deref(),
            };
            let mut page = PageBuilder::new(request.limit);
            self.snapshot.list(&listing, &mut |id, entity| {
                let flow = page.take(id.key(), || show(&self, &id, &entity));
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
        Ok(counter::read(id.key(), &self.entity(id)?))
    }

    /// Lists counters.
    pub async fn counters(
        self,
        request: PageRequest,
        render: impl Fn(&Counter) -> Result<Vec<u8>, ServiceError> + Send + 'static,
    ) -> Result<Page, ServiceError> {
        self.list(Collection::Counters, request, move |_, id, entity| {
            let counter = entity.is_visible().then(|| counter::read(id.key(), entity));
            counter.as_ref().map(&render).transpose()
        })
        .await
    }

    /// Returns the external counts of a counter, in the order of their writers.
    pub fn tallies(&self, id: &EntityId) -> Result<Vec<Tally>, ServiceError> {
        Ok(counter::tallies(&self.entity(id)?))
    }

    /// Returns the external count of a writer, if it has sent one.
    pub fn tally(&self, id: &EntityId, writer: &str) -> Result<Option<Tally>, ServiceError> {
        Ok(counter::tally(&self.entity(id)?, writer))
    }
}
