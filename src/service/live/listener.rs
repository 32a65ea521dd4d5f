//! A listener: a client that first gets the changes it missed, page by page, and then every new
//! one.
//!
//! The listener subscribes to the feed before it reads the store, so that it misses nothing in
//! between. The position of the client says what it missed, so any node can continue where another
//! stopped. A change may be sent twice, but is never left out. A listener that is too slow for the
//! feed is told so and disconnected.

use std::{collections::VecDeque, mem, ops::ControlFlow, sync::Arc};

use futures_util::future::BoxFuture;
use grapevine_crdt::{Timestamp, VersionVector};
use grapevine_model::{Collection, EntityId, MessageId, Position, Role, Since, Topic};
use grapevine_store::{DeltaBudget, Range, Snapshot, StoreError, list_range};
use tokio::sync::broadcast::error::RecvError;

use crate::{
    Caller, PositionError, Service, ServiceError, fair_semaphore,
    live::{
        events::{ChangeItem, Changes, Event},
        feed::{Events, ListenerPermit, change_item, message_item},
    },
    long_read,
};

/// The size of a page of missed changes.
const PAGE: DeltaBudget = DeltaBudget {
    entities: 256,
    bytes: 1_048_576,
};
/// The maximum number of missed messages that are looked up one by one. If there are more, the
/// whole topic is scanned.
const MAX_MESSAGE_LOOKUPS: usize = 10_000;

/// The changes that a client watches.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only this collection.
    pub collection: Option<Collection>,
    /// Only keys that begin with this text.
    pub prefix: String,
}

/// The missed changes that are still to be sent.
enum Backlog {
    /// All changes since a position.
    Changes(Since),
    /// These messages of a topic.
    Messages(VecDeque<EntityId>),
    /// The messages of a topic from a key on, without the writes in `seen`.
    Scan {
        seen: VersionVector,
        from: String,
        exclusive: bool,
    },
    /// Nothing.
    Nothing,
}

/// The subject of a listener.
enum Subject {
    AllChanges(Filter),
    Messages(Topic),
}

/// The commit up to which a listener has everything. A snapshot would keep old pages and memtables
/// in use for as long as the client listens.
struct SendCursor {
    group: u64,
    position: Option<Position>,
    /// The vector of the partition, if the client listens to a topic.
    vector: VersionVector,
}

impl SendCursor {
    fn at(snapshot: &Snapshot, subject: &Subject, service: &Service) -> Self {
        let vector = match subject {
            Subject::AllChanges(_) => VersionVector::default(),
            Subject::Messages(topic) => snapshot
                .state()
                .partition(topic.settings_id().partition())
                .vector
                .clone(),
        };
        Self {
            group: snapshot.group(),
            position: service.checkpoints.positions().at(snapshot),
            vector,
        }
    }
}

/// A client that listens to changes. Its rights are checked again while it listens.
pub struct Listener {
    service: Arc<Service>,
    caller: Caller,
    subject: Subject,
    events: Events,
    sent: SendCursor,
    /// Whether a change from the feed was sent already. Until then, skipped events can be read from
    /// the store again.
    is_live: bool,
    missed: Backlog,
    /// The first event to send.
    first: Option<Changes>,
    /// A permit from the first large page of missed changes until the last page is sent.
    catching_up: Option<fair_semaphore::FairPermit>,
    _permit: ListenerPermit,
}

impl Service {
    /// Listens to all changes that pass `filter`, since a position or from now on.
    pub async fn watch(
        self: Arc<Self>,
        caller: Caller,
        filter: Filter,
        since: Option<Since>,
    ) -> Result<Listener, ServiceError> {
        caller.require(Role::Read)?;
        filter.check(&caller)?;
        if let Some(since) = &since {
            self.wait_for_position(&caller, since).await?;
        }
        let permit = self.feed.try_acquire(&caller)?;
        let events = self.feed.watch(&self);
        let (sent, _) = self.checkpoints.now().await?;
        let subject = Subject::AllChanges(filter);
        let mut listener = Listener {
            sent: SendCursor::at(&sent, &subject, &self),
            subject,
            missed: since.map_or(Backlog::Nothing, Backlog::Changes),
            service: self,
            caller,
            events,
            is_live: false,
            first: None,
            catching_up: None,
            _permit: permit,
        };
        // Read the first page now, so that a position that is too old is refused before anything is
        // sent.
        let first = listener.read_missed().await?;
        listener.first = Some(first.unwrap_or_else(|| listener.up_to_here(Vec::new())));
        Ok(listener)
    }

    /// Listens to the messages of a topic: since a position, from the time `from` on, or from now
    /// on.
    pub async fn listen(
        self: Arc<Self>,
        caller: Caller,
        topic: Topic,
        since: Option<Since>,
        from: Option<Timestamp>,
    ) -> Result<Listener, ServiceError> {
        caller.require(Role::Read)?;
        caller.check_all(Collection::Topics, &topic.prefix())?;
        if let Some(since) = &since {
            self.wait_for_position(&caller, since).await?;
        }
        let permit = self.feed.try_acquire(&caller)?;
        let events = self.feed.listen(&self, &topic);
        let (sent, _) = self.checkpoints.now().await?;
        let missed = match (since, from) {
            (Some(since), _) => {
                let (snapshot, topic) = (sent.clone(), topic.clone());
                let positions = Arc::clone(self.checkpoints.positions());
                let moment = since.upto();
                let read = move || {
                    let seen = positions.cut(&snapshot, moment)?;
                    let seen = seen.vector(topic.settings_id().partition()).clone();
                    Ok(missed_messages(&snapshot, &topic, seen)?)
                };
                long_read(read).await?
            }
            (None, Some(from)) => Backlog::Scan {
                seen: VersionVector::default(),
                from: topic
                    .message_id(&MessageId::first_at(from))
                    .key()
                    .to_owned(),
                exclusive: false,
            },
            (None, None) => Backlog::Nothing,
        };
        let subject = Subject::Messages(topic);
        let mut listener = Listener {
            sent: SendCursor::at(&sent, &subject, &self),
            subject,
            missed,
            service: self,
            caller,
            events,
            is_live: false,
            first: None,
            catching_up: None,
            _permit: permit,
        };
        if matches!(listener.missed, Backlog::Nothing) {
            listener.first = Some(listener.up_to_here(Vec::new()));
        }
        Ok(listener)
    }
}

impl Listener {
    /// Returns changes with the position up to which everything was sent.
    fn up_to_here(&self, items: Vec<ChangeItem>) -> Changes {
        Changes::new(
            items,
            self.sent
                .position
                .map(|position| Since::Position(position).to_text()),
        )
    }

    /// Waits for the next event. [`Event::Overflow`] and [`Event::End`] are the last.
    pub async fn next(&mut self) -> Event {
        if let Some(first) = self.first.take().filter(|first| !first.is_empty()) {
            return Event::Changes(Arc::new(first));
        }
        loop {
            if !matches!(self.missed, Backlog::Nothing) && self.caller.check_valid().is_err() {
                return Event::End;
            }
            match self.read_missed().await {
                Ok(Some(missed)) if missed.is_empty() => continue,
                Ok(Some(missed)) => return Event::Changes(Arc::new(missed)),
                Ok(None) => {}
                Err(_logged) => return Event::End,
            }
            match self.events.recv().await {
                Ok(waiting) if waiting.group <= self.sent.group => {}
                Ok(_) if self.caller.check_valid().is_err() => return Event::End,
                Ok(waiting) => match waiting.event() {
                    Event::Changes(changes) if !changes.items.is_empty() => {
                        self.is_live = true;
                        if let Some(changes) = self.filtered(changes) {
                            return Event::Changes(changes);
                        }
                    }
                    event => return event,
                },
                Err(RecvError::Lagged(_)) if !self.is_live => {
                    // The listener was busy with missed changes. The skipped events can be read
                    // from the store again.
                    if let Err(_logged) = self.read_again().await {
                        return Event::End;
                    }
                }
                Err(RecvError::Lagged(_)) => return Event::Overflow,
                Err(RecvError::Closed) => return Event::End,
            }
        }
    }

    /// Returns the changes that the listener asked for and may see.
    fn filtered(&self, changes: Arc<Changes>) -> Option<Arc<Changes>> {
        let includes = match &self.subject {
            Subject::AllChanges(filter) => filter.predicate(&self.caller),
            Subject::Messages(_) => return Some(changes),
        };
        let includes = |item: &ChangeItem| item.group > self.sent.group && includes(&item.id);
        if changes.items.iter().all(includes) {
            return Some(changes);
        }
        let items = changes.items.iter().filter(|item| includes(item));
        let items: Vec<ChangeItem> = items.cloned().collect();
        (!items.is_empty()).then(|| Arc::new(Changes::new(items, None)))
    }

    /// Treats everything since the last sent snapshot as missed.
    async fn read_again(&mut self) -> Result<(), ServiceError> {
        let now = self.service.store.snapshot();
        self.missed = match &self.subject {
            Subject::AllChanges(_) => {
                let position = self.sent.position.ok_or(PositionError::Gone)?;
                Backlog::Changes(Since::Position(position))
            }
            Subject::Messages(topic) => {
                let seen = self.sent.vector.clone();
                let (snapshot, topic) = (now.clone(), topic.clone());
                long_read(move || Ok(missed_messages(&snapshot, &topic, seen)?)).await?
            }
        };
        self.sent = SendCursor::at(&now, &self.subject, &self.service);
        Ok(())
    }

    /// Reads the next page of missed changes, if any are left.
    fn read_missed(&mut self) -> BoxFuture<'_, Result<Option<Changes>, ServiceError>> {
        Box::pin(async move {
            let page = match mem::replace(&mut self.missed, Backlog::Nothing) {
                Backlog::Nothing => {
                    self.catching_up = None;
                    return Ok(None);
                }
                Backlog::Changes(since) => self.read_changes(since).await?,
                Backlog::Messages(ids) => self.read_messages(ids).await?,
                Backlog::Scan {
                    seen,
                    from,
                    exclusive,
                } => self.scan(seen, from, exclusive).await?,
            };
            if page.are_large() && self.catching_up.is_none() {
                let detail = "too many listeners read missed changes at the moment; try again";
                let permit = self.service.feed.catching_up.try_acquire(&self.caller);
                self.catching_up =
                    Some(permit.ok_or_else(|| ServiceError::Overloaded(detail.to_owned()))?);
            }
            Ok(Some(page))
        })
    }

    async fn read_changes(&mut self, since: Since) -> Result<Changes, ServiceError> {
        let (snapshot, position) = self.service.checkpoints.now().await?;
        let positions = Arc::clone(self.service.checkpoints.positions());
        let filter = match &self.subject {
            Subject::AllChanges(filter) => filter.clone(),
            Subject::Messages(_) => Filter::default(),
        };
        let (read, caller) = (snapshot.clone(), self.caller.clone());
        let now_ms = self.service.clock.unix_ms();
        let (items, since) = long_read(move || {
            let matches_filter = filter.predicate(&caller);
            let includes = |id: &EntityId| id.collection().is_of_users() && matches_filter(id);
            let page = positions.read(&read, position, Some(since), PAGE, &includes)?;
            let ids = page.entities.iter().map(|(id, _)| id);
            let items = ids.filter_map(|id| change_item(&read, id, now_ms));
            Ok((items.collect(), page.since))
        })
        .await?;
        match since {
            // The next read has the changes that arrived in the meantime.
            Since::Page(_) | Since::Completed { .. } => self.missed = Backlog::Changes(since),
            Since::Position(_) => {
                self.sent = SendCursor::at(&snapshot, &self.subject, &self.service);
            }
        }
        Ok(Changes::new(items, Some(since.to_text())))
    }

    async fn read_messages(
        &mut self,
        mut ids: VecDeque<EntityId>,
    ) -> Result<Changes, ServiceError> {
        let snapshot = self.service.store.snapshot();
        let (items, ids) = long_read(move || {
            let (mut items, mut bytes, mut lookups) = (Vec::new(), 0, 0);
            while lookups < PAGE.entities
                && bytes < PAGE.bytes
                && let Some(id) = ids.pop_front()
            {
                lookups += 1;
                if let Some(item) = message_item(&snapshot, &id) {
                    bytes += item.json.len();
                    items.push(item);
                }
            }
            Ok((items, ids))
        })
        .await?;
        if ids.is_empty() {
            return Ok(self.up_to_here(items));
        }
        self.missed = Backlog::Messages(ids);
        Ok(Changes::new(items, None))
    }

    async fn scan(
        &mut self,
        seen: VersionVector,
        from: String,
        exclusive: bool,
    ) -> Result<Changes, ServiceError> {
        let Subject::Messages(topic) = &self.subject else {
            return Ok(Changes::default());
        };
        let snapshot = self.service.store.snapshot();
        let topic = topic.clone();
        let (items, seen, next) = long_read(move || {
            let range = Range {
                partition: topic.settings_id().partition(),
                collection: Collection::Topics,
                from: &from,
                exclusive,
                to: &format!("{}g", topic.prefix()),
            };
            let (mut items, mut bytes, mut scanned) = (Vec::new(), 0, 0);
            let (mut next, mut failed) = (None, Ok(()));
            list_range(&*snapshot, &range, &mut |id, row| {
                match row.read() {
                    Ok(entity) if entity.delta(&seen).is_empty() => {}
                    Ok(_) => {
                        if let Some(item) = message_item(&snapshot, &id) {
                            bytes += item.json.len();
                            items.push(item);
                        }
                    }
                    Err(error) => {
                        failed = Err(error);
                        return ControlFlow::Break(());
                    }
                }
                scanned += 1;
                if scanned < PAGE.entities && bytes < PAGE.bytes {
                    return ControlFlow::Continue(());
                }
                next = Some(id.key().to_owned());
                ControlFlow::Break(())
            })?;
            failed?;
            Ok((items, seen, next))
        })
        .await?;
        let Some(from) = next else {
            return Ok(self.up_to_here(items));
        };
        self.missed = Backlog::Scan {
            seen,
            from,
            exclusive: true,
        };
        Ok(Changes::new(items, None))
    }
}

impl Filter {
    /// Refuses a collection that the access token of `caller` does not allow.
    pub(crate) fn check(&self, caller: &Caller) -> Result<(), ServiceError> {
        let collection = self.collection;
        collection.map_or(Ok(()), |collection| caller.check_collection(collection))
    }

    /// Returns a function that says whether `caller` asked for an entity and may see it.
    pub(crate) fn predicate(&self, caller: &Caller) -> impl Fn(&EntityId) -> bool {
        move |id| {
            self.collection
                .is_none_or(|collection| collection == id.collection())
                && id.key().starts_with(&self.prefix)
                && caller.may_see(id)
        }
    }
}

/// Returns the messages of a topic in `snapshot` that are not in `seen`, in order.
fn missed_messages(
    snapshot: &Snapshot,
    topic: &Topic,
    seen: VersionVector,
) -> Result<Backlog, StoreError> {
    let partition = topic.settings_id().partition();
    let prefix = topic.prefix();
    let budget = DeltaBudget {
        entities: MAX_MESSAGE_LOOKUPS,
        bytes: PAGE.bytes,
    };
    let page = snapshot.delta(partition, &seen, None, budget)?;
    if page.next.is_some() {
        return Ok(Backlog::Scan {
            seen,
            from: format!("{prefix}0"),
            exclusive: false,
        });
    }
    let ids = page.entities.into_iter().map(|cells| cells.id);
    let ids = ids.filter(|id| id.collection() == Collection::Topics);
    let mut ids: Vec<EntityId> = ids.filter(|id| id.key().starts_with(&prefix)).collect();
    ids.sort_unstable();
    Ok(Backlog::Messages(ids.into()))
}
