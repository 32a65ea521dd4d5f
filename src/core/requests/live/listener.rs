//! A listener: a client that first gets the changes it missed, page by page, and then every new
//! one.
//!
//! The listener subscribes to the feed before it reads the store, so that it misses nothing in
//! between. The position of the client says what it missed, so any node can continue where another
//! stopped. A change may be sent twice, but is never left out. A listener that is too slow for the
//! feed is told so and disconnected.

use std::{mem, sync::Arc};

use futures_util::future::BoxFuture;
use grapevine_access as access;
use grapevine_crdt::raw::{Timestamp, VersionVector};
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Collection, KeyRanges, MessageId, Position, Role, Since, Topic};
use grapevine_positions::{ChangesRead, CutView};
use grapevine_store::{PositionError, State};

use super::{event_filter::EventFilter, feed::broadcaster::RecvError, folders::WatchedFolders};
use crate::{
    BacklogStart, ChangeItem, ChangeReads, Changes, Event, FeedSubject, Filter, ListenerPermit,
    LocalNode, MessageBacklog, PAGE, PageQuery, Subscription, is_changed_by,
};

/// The missed changes that are still to be sent.
enum Backlog {
    /// All changes since a position.
    Changes(Since),
    Messages(Box<dyn MessageBacklog>),
    Nothing,
}

/// The commit up to which a listener has everything. A snapshot would keep old pages and memtables
/// in use for as long as the client listens.
struct SendCursor {
    commit: u64,
    position: Option<Position>,
    /// The vector of the partition, if the client listens to a topic.
    vector: VersionVector,
    /// The cut of a client that watches changes, until the feed has passed it.
    known: Option<State>,
}

impl SendCursor {
    fn at(view: &CutView, subject: &FeedSubject, local: &LocalNode) -> Self {
        let (vector, known) = match subject {
            FeedSubject::Changes(_) => (VersionVector::default(), Some(view.state.clone())),
            FeedSubject::Messages(topic) => {
                (view.state.partition(topic.partition()).vector.clone(), None)
            }
        };
        Self {
            commit: view.number,
            position: local.checkpoints.positions().at(view),
            vector,
            known,
        }
    }

    /// Returns true if the listener has not received `item` yet.
    fn lacks(&self, item: &ChangeItem) -> bool {
        if item.dots.is_empty() {
            return item.commit > self.commit;
        }
        let known = self.known.as_ref();
        let vector = known.map_or(&self.vector, |state| {
            &state.partition(item.id.partition()).vector
        });
        item.dots.iter().any(|dot| !vector.covers(*dot))
    }
}

/// A client that listens to changes. Its rights are checked again while it listens.
pub struct Listener {
    source: Arc<ChangeReads>,
    caller: Caller,
    subject: FeedSubject,
    events: Subscription,
    filter: Option<EventFilter>,
    folders: Option<WatchedFolders>,
    sent: SendCursor,
    /// Whether a change from the feed was sent already. Until then, skipped events can be read from
    /// the store again.
    is_live: bool,
    /// True after the first heartbeat, which tells the client that it has all missed changes.
    has_caught_up: bool,
    missed: Backlog,
    /// The first event to send.
    first: Option<Changes>,
    /// A permit from the first large page of missed changes until the last page is sent.
    catching_up: Option<access::FairPermit>,
    _permit: ListenerPermit,
}

impl ChangeReads {
    /// Listens to all changes that pass one of `filters`, since a position or from now on.
    pub async fn watch(
        self: Arc<Self>,
        caller: Caller,
        filters: &[Filter],
        since: Option<Since>,
    ) -> Result<Listener, ServiceError> {
        caller.rights().require(Role::Read)?;
        for filter in filters {
            filter.check(&caller, &self.local.features)?;
        }
        let folders = WatchedFolders::new(filters, &caller);
        let ranges = match &folders {
            Some(folders) => folders.subscribed_ranges(),
            None => Filter::union(filters, &caller),
        };
        let subject = FeedSubject::Changes(ranges.only_collection());
        let filter = EventFilter::new(filters, since.is_some());
        let (mut listener, _) =
            Listener::new(self, caller, subject, ranges, filter, since.as_ref()).await?;
        listener.folders = folders;
        listener.missed = since.map_or(Backlog::Nothing, Backlog::Changes);
        listener.read_first().await?;
        for filter in filters {
            listener.audit(filter.collection, &filter.prefix);
        }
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
        caller.rights().require(Role::Read)?;
        let prefix = topic.prefix();
        caller.rights().check_all(Collection::Topics, &prefix)?;
        let subject = FeedSubject::Messages(topic.clone());
        let ranges = KeyRanges::with_prefix(Some(Collection::Topics), &prefix);
        let (mut listener, view) =
            Listener::new(self, caller, subject, ranges, None, since.as_ref()).await?;
        let positions = Arc::clone(listener.source.local.checkpoints.positions());
        listener.missed = match (since, from) {
            (Some(since), _) => {
                let start = move |view: &CutView| {
                    Ok(BacklogStart::Position(positions.cut(view, since.upto())?))
                };
                listener.find_messages(view, topic, start).await?
            }
            (None, Some(from)) => {
                let first = topic
                    .message_id(&MessageId::first_at(from))
                    .key()
                    .to_owned();
                listener
                    .find_messages(view, topic, |_| Ok(BacklogStart::Key(first)))
                    .await?
            }
            (None, None) => Backlog::Nothing,
        };
        // If possible, the first page is read after the stream has begun. A browser reconnects when
        // a busy node ends a stream, but not when it refuses the request.
        if !matches!(&listener.missed, Backlog::Messages(backlog) if !backlog.may_be_too_old()) {
            listener.read_first().await?;
        }
        listener.audit(Some(Collection::Topics), &prefix);
        Ok(listener)
    }
}

impl Listener {
    /// Waits for the writes of `since`, and subscribes to the feed. Returns a listener without a
    /// backlog, and the view after which it gets all changes.
    async fn new(
        source: Arc<ChangeReads>,
        caller: Caller,
        subject: FeedSubject,
        ranges: KeyRanges,
        filter: Option<EventFilter>,
        since: Option<&Since>,
    ) -> Result<(Self, CutView), ServiceError> {
        source
            .prepare(&caller, since, subject.partitions(), &ranges)
            .await?;
        let permit = source.feed.try_acquire(&caller)?;
        let events = source.replicas.current().subscribe(subject.clone(), ranges);
        if filter.is_some() {
            events.request_previous_states();
        }
        let (view, _) = source.local.checkpoints.now().await?;
        let listener = Self {
            sent: SendCursor::at(&view, &subject, &source.local),
            source,
            caller,
            subject,
            events,
            filter,
            folders: None,
            is_live: false,
            has_caught_up: false,
            missed: Backlog::Nothing,
            first: None,
            catching_up: None,
            _permit: permit,
        };
        Ok((listener, view))
    }

    /// Logs that the stream has opened for a range. Its events get no entries.
    fn audit(&self, collection: Option<Collection>, prefix: &str) {
        let audited = self.caller.audit().begin_read("watch");
        audited.with_prefix(collection, prefix).end_with(true);
    }

    /// Reads the first page now, so that a position that is too old is refused before anything is
    /// sent.
    async fn read_first(&mut self) -> Result<(), ServiceError> {
        self.first = Some(if let Some(first) = self.read_missed().await? {
            first
        } else {
            let denials = self.check_folders(None).await?;
            self.up_to_here(denials)
        });
        Ok(())
    }

    /// Returns the backlog of the messages in `view`, from the result of `start` on.
    async fn find_messages(
        &self,
        view: CutView,
        topic: Topic,
        start: impl FnOnce(&CutView) -> Result<BacklogStart, ServiceError> + Send + 'static,
    ) -> Result<Backlog, ServiceError> {
        let replicas = Arc::clone(&self.source.replicas);
        let find = move || {
            replicas
                .for_view(&view)
                .message_backlog(&view, &topic, start(&view)?)
        };
        self.caller.long_read(find).await.map(Backlog::Messages)
    }

    /// Returns changes with the position up to which everything was sent.
    fn up_to_here(&self, items: Vec<ChangeItem>) -> Changes {
        Changes::new(items, self.sent.position.map(Position::to_text))
    }

    /// Waits for the next event. [`Event::Overflow`] and [`Event::End`] are the last.
    pub async fn next(&mut self) -> Event {
        if let Some(first) = self.first.take().filter(|first| !first.is_empty()) {
            return Event::Changes(Arc::new(first));
        }
        loop {
            if !matches!(self.missed, Backlog::Nothing)
                && self.caller.rights().check_valid().is_err()
            {
                return Event::End;
            }
            match self.read_missed().await {
                Ok(Some(missed)) if missed.is_empty() => continue,
                Ok(Some(missed)) => return Event::Changes(Arc::new(missed)),
                Ok(None) => {}
                Err(_logged) => return Event::End,
            }
            if !mem::replace(&mut self.has_caught_up, true) {
                return Event::Heartbeat;
            }
            match self.events.recv().await {
                Ok(waiting) if waiting.commit <= self.sent.commit => {}
                Ok(_) if self.caller.rights().check_valid().is_err() => return Event::End,
                Ok(waiting) => match waiting.event() {
                    Event::Changes(changes) if !changes.items.is_empty() => {
                        self.is_live = true;
                        match self.filtered(changes).await {
                            Ok(Some(changes)) => return Event::Changes(changes),
                            Ok(None) => {}
                            Err(_logged) => return Event::End,
                        }
                    }
                    event @ Event::Changes(_) => {
                        self.sent.known = None;
                        return event;
                    }
                    Event::Heartbeat => {
                        return match self.check_folders(Some(&[])).await {
                            Ok(denials) if denials.is_empty() => Event::Heartbeat,
                            Ok(denials) => Event::Changes(Arc::new(Changes::new(denials, None))),
                            Err(_logged) => Event::End,
                        };
                    }
                    event @ (Event::Overflow | Event::End) => return event,
                },
                Err(RecvError::Lagged) if !self.is_live => {
                    // The listener was busy with missed changes. The skipped events can be read
                    // from the store again.
                    if let Err(_logged) = self.read_again().await {
                        return Event::End;
                    }
                }
                Err(RecvError::Lagged) => return Event::Overflow,
                Err(RecvError::Closed) => return Event::End,
            }
        }
    }

    /// Treats everything since the last sent snapshot as missed.
    async fn read_again(&mut self) -> Result<(), ServiceError> {
        let now = self.source.local.checkpoints.positions().view();
        self.missed = match &self.subject {
            FeedSubject::Changes(_) => {
                let position = self.sent.position.ok_or(PositionError::Gone)?;
                Backlog::Changes(Since::Position(position))
            }
            FeedSubject::Messages(topic) => {
                let seen = self.sent.vector.clone();
                self.find_messages(now.clone(), topic.clone(), |_| Ok(BacklogStart::Sent(seen)))
                    .await?
            }
        };
        self.sent = SendCursor::at(&now, &self.subject, &self.source.local);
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
                Backlog::Messages(backlog) => self.read_messages(backlog).await?,
            };
            if page.are_large() && self.catching_up.is_none() {
                let detail = "too many listeners read missed changes at the moment; try again";
                let permits = &self.source.feed.catching_up;
                let permit = permits.try_acquire(&self.caller.principal, self.caller.source());
                self.catching_up = Some(permit.ok_or_else(|| {
                    let error = ServiceError::Overloaded(detail.to_owned());
                    self.caller
                        .limits()
                        .refuse_share(access::LimitKind::Streams, error)
                })?);
            }
            Ok(Some(page))
        })
    }

    async fn read_changes(&mut self, since: Since) -> Result<Changes, ServiceError> {
        let (view, position) = self.source.local.checkpoints.now().await?;
        let selection = self.events.ranges().clone();
        let now_ms = self.source.local.now_ms();
        let commit = view.snapshot.commit_number();
        let source = Arc::clone(&self.source);
        let render = move |page: ChangesRead| {
            let ours = source.local.store.replica();
            let base = page.base.unwrap_or_default();
            let items = page.entities.into_iter().filter_map(|(id, entity)| {
                let is_local = is_changed_by(ours, &entity, base.vector(id.partition()));
                let json = source.renderer.event(&id, &entity, is_local, now_ms)?;
                Some(ChangeItem::local(id, json, commit))
            });
            (items.collect::<Vec<_>>(), page.since)
        };
        let query = PageQuery {
            view: view.clone(),
            position,
            since: Some(since),
            budget: PAGE,
            selection,
            filters: Vec::new(),
        };
        let (items, since) = self.source.read_page(&self.caller, query, render).await?;
        // A later page may have the revocation, so each page reads all guards.
        let mut access_events = self.check_folders(None).await?;
        let mut items = self.visible_items(items).await;
        items.append(&mut access_events);
        match since {
            // The next read has the changes that arrived in the meantime.
            Since::Page(_) | Since::Completed { .. } => self.missed = Backlog::Changes(since),
            Since::Position(_) => {
                self.sent = SendCursor::at(&view, &self.subject, &self.source.local);
            }
        }
        Ok(Changes::new(items, Some(since.to_text())))
    }

    async fn read_messages(
        &mut self,
        backlog: Box<dyn MessageBacklog>,
    ) -> Result<Changes, ServiceError> {
        let (items, rest) = backlog.read_page(&self.caller).await?;
        let Some(rest) = rest else {
            return Ok(self.up_to_here(items));
        };
        self.missed = Backlog::Messages(rest);
        Ok(Changes::new(items, None))
    }

    /// Returns the changes that the listener asked for and may see.
    async fn filtered(
        &mut self,
        changes: Arc<Changes>,
    ) -> Result<Option<Arc<Changes>>, ServiceError> {
        let items: Vec<_> = changes
            .select(self.events.ranges())
            .filter(|item| self.sent.lacks(item))
            .collect();
        if items.len() == changes.items.len() && self.filter.is_none() && self.folders.is_none() {
            return Ok(Some(changes));
        }
        let items: Vec<_> = items.into_iter().cloned().collect();
        let mut access_events = self.check_folders(Some(&items)).await?;
        let mut items = self.visible_items(items).await;
        items.append(&mut access_events);
        Ok((!items.is_empty()).then(|| Arc::new(Changes::new(items, changes.position.clone()))))
    }

    /// See [`WatchedFolders::check`]. The user pays for the time.
    async fn check_folders(
        &mut self,
        changed: Option<&[ChangeItem]>,
    ) -> Result<Vec<ChangeItem>, ServiceError> {
        let Some(folders) = &mut self.folders else {
            return Ok(Vec::new());
        };
        let work = Box::pin(folders.check(&self.source, &self.caller, changed));
        match &self.caller.account {
            Some(account) => account.handlers.throttle(work).await,
            None => work.await,
        }
    }

    /// Applies the shares and the field filters. A user could compare large maps on many streams,
    /// so it pays for the time.
    async fn visible_items(&self, mut items: Vec<ChangeItem>) -> Vec<ChangeItem> {
        if let Some(folders) = &self.folders {
            items.retain(|item| folders.allows(item));
        }
        let Some(filter) = &self.filter else {
            return items;
        };
        let work = async { filter.apply_all(&items) };
        match &self.caller.account {
            Some(account) => account.handlers.throttle(work).await,
            None => work.await,
        }
    }
}
