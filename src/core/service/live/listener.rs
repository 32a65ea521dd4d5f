//! A listener: a client that first gets the changes it missed, page by page, and then every new
//! one.
//!
//! The listener subscribes to the feed before it reads the store, so that it misses nothing in
//! between. The position of the client says what it missed, so any node can continue where another
//! stopped. A change may be sent twice, but is never left out. A listener that is too slow for the
//! feed is told so and disconnected.

mod backlog;

use std::sync::Arc;

use grapevine_crdt::{Timestamp, VersionVector};
use grapevine_model::{Collection, MessageId, PartitionSet, Position, Role, Since, Topic};
use grapevine_store::{DeltaBudget, State};
use tokio::sync::broadcast::error::RecvError;

use self::backlog::{Backlog, messages_from, missed_messages};
use crate::{
    Caller, CutView, Filter, Service, ServiceError, fair_semaphore,
    live::{
        events::{ChangeItem, Changes, Event},
        feed::{Events, ListenerPermit},
        follower::Source,
        sharded::require_base,
    },
    long_read,
    sharding::Selection,
};

/// The size of a page of missed changes.
pub(crate) const PAGE: DeltaBudget = DeltaBudget {
    entities: 256,
    bytes: 1_048_576,
};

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
    /// With a layout, the cut of a client that watches changes, until the feed has passed it.
    known: Option<State>,
}

impl SendCursor {
    fn at(view: &CutView, subject: &Subject, service: &Service) -> Self {
        let (vector, known) = match subject {
            Subject::AllChanges(_) => {
                let known = view.is_sharded().then(|| view.state.clone());
                (VersionVector::default(), known)
            }
            Subject::Messages(topic) => (vector_of(view, topic), None),
        };
        Self {
            group: if view.is_sharded() {
                view.number
            } else {
                view.snapshot.group()
            },
            position: service.checkpoints.positions().at(view),
            vector,
            known,
        }
    }

    /// Returns true if the listener has not received `item` yet.
    fn lacks(&self, item: &ChangeItem) -> bool {
        if item.dots.is_empty() {
            return item.group > self.group;
        }
        let known = self.known.as_ref();
        let vector = known.map_or(&self.vector, |it| &it.partition(item.id.partition()).vector);
        item.dots.iter().any(|dot| !vector.covers(*dot))
    }
}

fn vector_of(view: &CutView, topic: &Topic) -> VersionVector {
    let partition = topic.settings_id().partition();
    view.state.partition(partition).vector.clone()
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
        let selection = filter.selection(&caller, true);
        self.prepare_changes(&caller, since.as_ref(), (PartitionSet::USER, &selection))
            .await?;
        let permit = self.feed.try_acquire(&caller)?;
        let events = self
            .feed
            .subscribe(&self, Source::Changes(selection.collection));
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
        let partitions = PartitionSet::from(topic.settings_id().partition());
        let selection = Selection {
            collection: Some(Collection::Topics),
            prefix: topic.prefix(),
            has_messages: true,
        };
        self.prepare_changes(&caller, since.as_ref(), (partitions, &selection))
            .await?;
        let permit = self.feed.try_acquire(&caller)?;
        let events = self.feed.subscribe(&self, Source::Messages(topic.clone()));
        let (sent, _) = self.checkpoints.now().await?;
        let missed = match (since, from) {
            (Some(since), _) => {
                let (view, topic) = (sent.clone(), topic.clone());
                let positions = Arc::clone(self.checkpoints.positions());
                let moment = since.upto();
                let read = move || {
                    let seen = positions.cut(&view, moment)?;
                    if view.is_sharded() {
                        require_base(&view, &seen, partitions)?;
                    }
                    let seen = seen.vector(topic.settings_id().partition()).clone();
                    Ok(missed_messages(&view, &topic, seen)?)
                };
                long_read(read).await?
            }
            (None, Some(from)) => {
                let first = topic.message_id(&MessageId::first_at(from));
                messages_from(&sent, &topic, first.key().to_owned())
            }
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
        } else if matches!(listener.missed, Backlog::Remote(_)) {
            // Only the replica knows whether the position is too old.
            listener.first = listener.read_missed().await?;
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
                    event @ Event::Changes(_) => {
                        self.sent.known = None;
                        return event;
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
        let (matches, position) = match &self.subject {
            Subject::AllChanges(filter) => (Some(filter.predicate(&self.caller)), None),
            Subject::Messages(_) => (None, changes.position.as_ref()),
        };
        let includes = |item: &ChangeItem| {
            self.sent.lacks(item) && matches.as_ref().is_none_or(|matches| matches(&item.id))
        };
        if changes.items.iter().all(includes) {
            return Some(changes);
        }
        let items = changes.items.iter().filter(|item| includes(item));
        let items: Vec<ChangeItem> = items.cloned().collect();
        (!items.is_empty()).then(|| Arc::new(Changes::new(items, position.cloned())))
    }
}
