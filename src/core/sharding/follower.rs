//! The feed in a cluster with a layout: a follower reads the changes of one subject from the
//! replicas, once for all listeners of that subject on this node.
//!
//! Invariant: a follower begins at a cut that the start of every listener includes. It sends a
//! position only after all changes up to that position.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::join_all;
use grapevine_access::pause_for;
use grapevine_crdt::raw::Dot;
use grapevine_data::ServiceError;
use grapevine_model::{
    Collection, Cut, EntityId, KeyRanges, PartitionId, PartitionSet, Position, Topic,
};
use grapevine_positions::CutView;
use grapevine_requests::{
    Broadcaster, ChangeItem, Changes, Feed, FeedSubject, PAGE, POSITION_PERIOD, PreviousState,
    Subscription, is_changed_by,
};
use grapevine_store::{PositionError, RequiredWrites, State, Store};
use grapevine_util::mutex::lock;
use tokio::time::{Instant, sleep, sleep_until};
use uuid::Uuid;

use crate::{
    Coordinator,
    changes::{ChangeRange, PageStart},
    events::EventsCall,
    messages::MessagesCall,
};

/// The pause after a replica has failed.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The followers of this node, by their subjects. Cheap to clone.
#[derive(Clone)]
pub struct Followers {
    coordinator: Arc<Coordinator>,
    feed: Arc<Feed>,
    broadcasters: Arc<Mutex<BTreeMap<FeedSubject, Arc<Broadcaster>>>>,
}

impl Followers {
    /// Starts no follower: the first listener of a subject does that.
    #[must_use]
    pub fn new(coordinator: Arc<Coordinator>, feed: Arc<Feed>) -> Self {
        Self {
            broadcasters: Arc::default(),
            coordinator,
            feed,
        }
    }

    /// Subscribes to the changes of `subject` in `ranges` from now on.
    pub(crate) fn subscribe(&self, subject: FeedSubject, ranges: KeyRanges) -> Subscription {
        let mut broadcasters = lock(&self.broadcasters);
        if let Some(broadcaster) = broadcasters.get(&subject) {
            return broadcaster.subscribe(ranges);
        }
        let broadcaster = self.feed.broadcaster(&subject);
        let subscription = broadcaster.subscribe(ranges);
        broadcasters.insert(subject.clone(), broadcaster.clone());
        let view = self.coordinator.local.checkpoints.positions().view();
        let mut follower = Follower::new(&self.coordinator, subject, broadcaster, &view.state);
        follower.losses = view.losses.unwrap_or(0);
        follower.position.0 = view.number;
        tokio::spawn(self.clone().run(follower));
        subscription
    }

    /// Goes on for listeners that began before the first layout, and have got all of `sent`.
    pub fn adopt(&self, subject: FeedSubject, listeners: Arc<Broadcaster>, sent: &State) {
        if listeners.listener_count() > 0 {
            let follower = Follower::new(&self.coordinator, subject, listeners, sent);
            tokio::spawn(self.clone().run(follower));
        }
    }

    /// Runs `follower` until it has no listeners, or until these must begin again.
    async fn run(self, mut follower: Follower) {
        let listeners = follower.listeners.clone();
        let _following = self
            .coordinator
            .router
            .known
            .follow(follower.subject.partitions());
        let unused = async {
            loop {
                listeners.unused().await;
                // A listener can subscribe until the broadcaster has left the map.
                let mut broadcasters = lock(&self.broadcasters);
                if listeners.listener_count() == 0 {
                    return broadcasters.retain(|_, other| !Arc::ptr_eq(other, &listeners));
                }
            }
        };
        tokio::select! {
            () = unused => return,
            () = self.coordinator.local.closing.cancelled() => {}
            error = follower.follow() => tracing::debug!(%error, "a live stream ends"),
        }
        // The listeners find the broadcaster closed, and continue from their positions.
        lock(&self.broadcasters).retain(|_, other| !Arc::ptr_eq(other, &listeners));
    }
}

/// Reads the changes of one subject, and sends them to its listeners.
struct Follower {
    coordinator: Arc<Coordinator>,
    subject: FeedSubject,
    listeners: Arc<Broadcaster>,
    /// The writes that were sent.
    sent: RequiredWrites,
    /// The loss count at the start.
    losses: u64,
    /// The number of the last position that was sent, and the earliest time for the next.
    position: (u64, Instant),
}

impl Follower {
    /// Returns a follower that sends the changes after `sent`.
    fn new(
        coordinator: &Arc<Coordinator>,
        subject: FeedSubject,
        listeners: Arc<Broadcaster>,
        sent: &State,
    ) -> Self {
        Self {
            coordinator: Arc::clone(coordinator),
            sent: RequiredWrites::from_vectors(subject.partitions(), |id| {
                &sent.partition(id).vector
            }),
            subject,
            listeners,
            losses: 0,
            position: (0, Instant::now()),
        }
    }

    /// Returns only if the listeners must begin again.
    async fn follow(&mut self) -> ServiceError {
        let local = Arc::clone(&self.coordinator.local);
        let mut advances = self
            .coordinator
            .router
            .known
            .advances(self.subject.partitions());
        let counts_losses = matches!(self.subject, FeedSubject::Changes(collection) if collection != Some(Collection::Topics));
        loop {
            advances.mark_unchanged();
            let _no_positions = local.checkpoints.begin().await;
            let view = local.checkpoints.positions().view();
            if counts_losses && view.losses != Some(self.losses) {
                return PositionError::Gone.into();
            }
            let has_position = match self.send_changes(&view).await {
                Ok(()) => self.send_position(&view),
                Err(error @ ServiceError::Gone(_)) => return error,
                Err(_) => {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            };
            let change_count = view
                .state
                .partition(PartitionId::member_list())
                .change_count;
            drop(view);
            let pause = pause_for(self.listeners.listener_count());
            if !pause.is_zero() {
                sleep(pause).await;
            }
            tokio::select! {
                _ = advances.changed() => {}
                () = member_list_changed(&local.store, change_count), if counts_losses => {}
                () = sleep_until(self.position.1), if !has_position => {}
            }
        }
    }

    /// Sends all changes up to `view`. After an error, those of the other replicas are sent.
    async fn send_changes(&mut self, view: &CutView) -> Result<(), ServiceError> {
        // The known cut may have been lowered. Its lost writes are sent again if they return.
        for (id, sent) in &mut self.sent.0 {
            let known = &view.state.partition(*id).vector;
            if !known.includes(sent) {
                *sent = sent.meet(known);
            }
        }
        match self.subject.clone() {
            FeedSubject::Changes(collection) => self.send_entities(view, collection).await,
            FeedSubject::Messages(topic) => self.send_messages(view, &topic).await,
        }
    }

    async fn send_entities(
        &mut self,
        view: &CutView,
        collection: Option<Collection>,
    ) -> Result<(), ServiceError> {
        let base = self.sent.to_cut();
        let selection = KeyRanges::with_prefix(collection, "");
        let range = ChangeRange {
            base: Some(&base),
            known: &view.state,
            selection: &selection,
            filters: &[],
        };
        let router = &self.coordinator.router;
        let mut changed = range.changed();
        let sources = router.reachable_routes(changed);
        let reads = sources
            .iter()
            .map(|(from, ids)| self.read_replica(range, &base, *from, *ids));
        let mut failure = None;
        for (read, partitions) in join_all(reads).await.into_iter().zip(sources.values()) {
            match read {
                Ok(ahead) => {
                    changed = changed.difference(*partitions);
                    for id in partitions.iter() {
                        self.sent.insert(id, &view.state.partition(id).vector);
                    }
                    for (id, vector) in &ahead.0 {
                        self.sent.insert(*id, vector);
                    }
                }
                Err(error @ ServiceError::Gone(_)) => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        let Some(unread) = changed.iter().next() else {
            return Ok(());
        };
        // Another replica may become the source.
        self.coordinator.refresh(changed).await;
        Err(failure.unwrap_or_else(|| router.no_replica(unread)))
    }

    /// Sends the changes of `partitions` that one replica has. Returns the writes beyond the known
    /// cut that were sent too.
    async fn read_replica(
        &self,
        range: ChangeRange<'_>,
        base: &Cut,
        replica: Uuid,
        mut partitions: PartitionSet,
    ) -> Result<RequiredWrites, ServiceError> {
        let mut start = PageStart::at(PartitionId::new(0));
        let mut sent = RequiredWrites::default();
        loop {
            let writer = self.coordinator.local.store.replica();
            let changes = range.call(partitions, start, PAGE);
            let call = EventsCall { changes, writer };
            let (page, large) = self.coordinator.server.call(replica, call).await?;
            // Only a partition that one snapshot has given in full is complete up to its vector.
            let is_whole = |id: &PartitionId| {
                (*id != start.partition || start.after.is_none())
                    && page.next.is_none_or(|next| *id < next.partition)
            };
            for (id, vector) in page.ahead.0.iter().filter(|(id, _)| is_whole(id)) {
                // A listener that begins after these changes must have them in its first position.
                self.coordinator.router.known.join(*id, vector);
                sent.insert(*id, vector);
            }
            let now_ms = self.coordinator.local.now_ms();
            let due_dots = |id: &EntityId, dots: Vec<Dot>| {
                let partition = id.partition();
                // An entity without such a write comes with the next round.
                let is_due = |dot: &Dot| {
                    let is_known = range.known.partition(partition).vector.covers(*dot);
                    let is_ahead = sent
                        .0
                        .get(&partition)
                        .is_some_and(|vector| vector.covers(*dot));
                    (is_known || is_ahead) && !base.vector(partition).covers(*dot)
                };
                let dots: Box<[Dot]> = dots.into_iter().filter(is_due).collect();
                (!dots.is_empty()).then_some(dots)
            };
            let entities = page.entities.iter();
            let watched = entities.filter(|(id, _)| self.listeners.has_listener(id));
            let items = watched.filter_map(|(id, entity)| {
                let known = base.vector(id.partition());
                let dots = due_dots(id, entity.uncovered_dots(known))?;
                let is_local = is_changed_by(writer, entity, known);
                let json = self
                    .coordinator
                    .server
                    .renderer
                    .event(id, entity, is_local, now_ms)?;
                let mut item = ChangeItem::remote(id.clone(), json, dots);
                if self.listeners.needs_previous_states() {
                    item.previous = PreviousState::from_writes(id, entity, known, now_ms);
                }
                Some(item)
            });
            let large = large
                .into_iter()
                .filter(|event| self.listeners.has_listener(&event.id))
                .filter_map(|event| {
                    let dots = due_dots(&event.id, event.dots)?;
                    Some(ChangeItem::remote(event.id, event.json, dots))
                });
            self.send(items.chain(large).collect(), None);
            let Some(next) = page.next else {
                return Ok(sent);
            };
            partitions = partitions
                .iter()
                .filter(|id| *id >= next.partition)
                .collect();
            start = next;
        }
    }

    async fn send_messages(&mut self, view: &CutView, topic: &Topic) -> Result<(), ServiceError> {
        let partition = topic.partition();
        let known = &view.state.partition(partition).vector;
        let seen = self.sent.0.get(&partition).cloned().unwrap_or_default();
        let mut next =
            (seen != *known).then(|| MessagesCall::new(topic, seen, known.clone(), None));
        while let Some(call) = next {
            let items;
            (items, next) = self.coordinator.read_messages(call).await?;
            let is_last = next.is_none() && !items.is_empty();
            self.send(items, is_last.then(|| self.position_text(view)).flatten());
        }
        self.sent.insert(partition, known);
        Ok(())
    }

    /// Sends the position of `view` to watching clients. Returns false if it is too early for that.
    fn send_position(&mut self, view: &CutView) -> bool {
        let (number, earliest) = self.position;
        if view.number == number || matches!(self.subject, FeedSubject::Messages(_)) {
            return true;
        }
        if Instant::now() < earliest {
            return false;
        }
        self.position.1 = Instant::now() + POSITION_PERIOD;
        let Some(position) = self.position_text(view) else {
            return false;
        };
        self.position.0 = view.number;
        self.listeners.send_position(view.number, position);
        true
    }

    fn position_text(&self, view: &CutView) -> Option<String> {
        let position = self.coordinator.local.checkpoints.positions().at(view);
        position.map(Position::to_text)
    }

    fn send(&self, items: Vec<ChangeItem>, position: Option<String>) {
        if !items.is_empty() {
            let changes = Changes::new(items, position);
            self.listeners.send(u64::MAX, changes);
        }
    }
}

/// Returns when the partition of the loss count no longer has this `change_count`.
async fn member_list_changed(store: &Store, change_count: u64) {
    let mut commits = store.changes();
    let member_list = PartitionId::member_list();
    while store.snapshot().state().partition(member_list).change_count == change_count {
        if commits.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}
