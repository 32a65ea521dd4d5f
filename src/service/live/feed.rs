//! The feed sends every change that this node receives, from clients or from peers, to all
//! listeners.
//!
//! One task receives each commit, renders its changes once, and sends them to the channel of the
//! clients that watch everything and to the channels of the topics. A channel holds a bounded
//! number of events. A listener that reads too slowly is told so and disconnected; nobody waits for
//! it.
//!
//! Invariant: a listener that subscribes first and takes a snapshot afterwards misses nothing,
//! because every later change comes through the channel. If the task cannot keep up with the store,
//! all listeners are disconnected.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use grapevine_model::{Collection, EntityId, Since, Topic, TopicEntity, read_topic_key};
use grapevine_store::{Commit, Snapshot};
use grapevine_util::clock::WallClock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, broadcast, mpsc},
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Caller, Positions, Service, ServiceError,
    fair_semaphore::{FairSemaphore, pause_for},
    live::{
        changes::change,
        events::{ChangeItem, Changes, Event, WaitingEvent, WaitingEvents},
    },
    topics::listed_message,
};

/// The maximum number of commits that wait for the task.
const MAX_WAITING_COMMITS: usize = 4_096;
/// The maximum number of events that wait for a client that watches everything.
const WATCH_EVENTS: usize = 1_024;
/// The maximum number of events that wait for a listener of a topic.
const TOPIC_EVENTS: usize = 256;
/// How often watching clients get a new position, while data changes.
const POSITION_PERIOD: Duration = Duration::from_secs(1);
/// Changes that wait for the end of a pause are sent once they have this size.
const MAX_UNSENT_BYTES: usize = 1_048_576;
/// The largest key-value that is sent with its bytes.
const MAX_INLINE_BYTES: usize = 65_536;
/// A larger change is sent without its value.
const MAX_CHANGE_BYTES: usize = 1_048_576;
/// The maximum number of listeners that hold a large page of missed changes.
const MAX_CATCHING_UP: usize = 128;
/// One of so many permits is kept for clients other than public web pages.
const RESERVED_PERMIT_RATIO: usize = 10;

/// The receiver of the events for one listener.
pub(crate) type Events = broadcast::Receiver<Arc<WaitingEvent>>;

/// The permit of one listener.
pub(crate) type ListenerPermit = OwnedSemaphorePermit;

/// The channels of the running task.
#[derive(Debug)]
struct Channels {
    watchers: broadcast::Sender<Arc<WaitingEvent>>,
    topics: BTreeMap<Topic, broadcast::Sender<Arc<WaitingEvent>>>,
}

/// Locks the channels. A panic of the task leaves them valid.
fn lock(channels: &Mutex<Option<Channels>>) -> MutexGuard<'_, Option<Channels>> {
    channels.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends changes to all listeners.
#[derive(Debug)]
pub struct Feed {
    channels: Arc<Mutex<Option<Channels>>>,
    permits: Arc<Semaphore>,
    /// The permits for large pages of missed changes.
    pub(crate) catching_up: FairSemaphore,
    max_listeners: usize,
    heartbeat: Duration,
    /// Set when a client was refused because all permits were taken.
    is_full: Arc<AtomicBool>,
    closing: CancellationToken,
}

impl Feed {
    /// A feed for at most `max_listeners` clients, with a heartbeat at least every `heartbeat`.
    #[must_use]
    pub fn new(max_listeners: usize, heartbeat: Duration) -> Self {
        Self {
            channels: Arc::default(),
            permits: Arc::new(Semaphore::new(max_listeners)),
            catching_up: FairSemaphore::new(MAX_CATCHING_UP),
            max_listeners,
            heartbeat,
            is_full: Arc::default(),
            closing: CancellationToken::new(),
        }
    }

    /// Closes the feed and disconnects all listeners.
    pub(crate) fn close(&self) {
        self.closing.cancel();
    }

    /// Returns the number of listeners.
    #[must_use]
    pub fn listeners(&self) -> usize {
        self.max_listeners - self.permits.available_permits()
    }

    /// Returns the number of listeners of a topic.
    #[must_use]
    pub fn listeners_of(&self, topic: &Topic) -> usize {
        let channels = lock(&self.channels);
        let channel = channels.as_ref().and_then(|open| open.topics.get(topic));
        channel.map_or(0, broadcast::Sender::receiver_count)
    }

    /// Returns a permit for a listener. If all are taken, the feed looks for listeners whose
    /// connection is dead, so that a permit becomes free soon.
    pub(crate) fn try_acquire(&self, caller: &Caller) -> Result<ListenerPermit, ServiceError> {
        let permit = self.permits.clone().try_acquire_owned();
        let reserved = self.max_listeners / RESERVED_PERMIT_RATIO;
        let is_allowed = !caller.is_public() || self.permits.available_permits() >= reserved;
        permit.ok().filter(|_| is_allowed).ok_or_else(|| {
            self.is_full.store(true, Ordering::Relaxed);
            let detail =
                "this node has the maximum number of listeners; try again, or ask another node";
            ServiceError::Overloaded(detail.to_owned())
        })
    }

    /// Subscribes to all changes of `service` from now on.
    pub(crate) fn watch(&self, service: &Service) -> Events {
        self.with_channels(service, |channels| channels.watchers.subscribe())
    }

    /// Subscribes to the messages of a topic from now on.
    pub(crate) fn listen(&self, service: &Service, topic: &Topic) -> Events {
        self.with_channels(service, |channels| {
            let channel = channels.topics.entry(topic.clone());
            let channel = channel.or_insert_with(|| broadcast::Sender::new(TOPIC_EVENTS));
            channel.subscribe()
        })
    }

    /// Starts the task if it does not run.
    fn with_channels<T>(&self, service: &Service, take: impl FnOnce(&mut Channels) -> T) -> T {
        let mut channels = lock(&self.channels);
        let channels = channels.get_or_insert_with(|| {
            let task = Task {
                channels: self.channels.clone(),
                waiting: WaitingEvents::default(),
                clock: service.clock.clone(),
                positions: Arc::clone(service.checkpoints.positions()),
                unsent: Vec::new(),
                unsent_bytes: 0,
                paused_until: Instant::now(),
                unsent_position: None,
                is_full: self.is_full.clone(),
                extra_beats: 0,
            };
            let commits = service.store.watch(MAX_WAITING_COMMITS);
            let running = tokio::spawn(task.run(commits, self.heartbeat, self.closing.clone()));
            let channels = self.channels.clone();
            tokio::spawn(async move {
                let _panicked = running.await;
                // The listeners now find their channels closed. The next listener starts a new
                // task.
                lock(&channels).take();
            });
            Channels {
                watchers: broadcast::Sender::new(WATCH_EVENTS),
                topics: BTreeMap::new(),
            }
        });
        take(channels)
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.closing.cancel();
    }
}

/// The task that receives commits and sends events.
struct Task {
    channels: Arc<Mutex<Option<Channels>>>,
    waiting: WaitingEvents,
    clock: Arc<dyn WallClock>,
    positions: Arc<Positions>,
    /// The changes that the watching clients get when the pause ends, and their size.
    unsent: Vec<ChangeItem>,
    unsent_bytes: usize,
    paused_until: Instant,
    /// The last commit whose position was not sent to the watching clients yet.
    unsent_position: Option<Arc<Snapshot>>,
    is_full: Arc<AtomicBool>,
    /// How many extra heartbeats are left to send, to find dead connections.
    extra_beats: u8,
}

impl Task {
    async fn run(
        mut self,
        mut commits: mpsc::Receiver<Commit>,
        heartbeat: Duration,
        closing: CancellationToken,
    ) {
        let mut beats = interval(heartbeat);
        let mut positions = interval(POSITION_PERIOD);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        positions.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = closing.cancelled() => break,
                commit = commits.recv() => match commit {
                    Some(commit) => self.take(&commit),
                    None => break,
                },
                () = sleep_until(self.paused_until), if !self.unsent.is_empty() => {}
                _ = positions.tick() => {
                    self.send_changes();
                    self.send_position();
                    self.find_dead_connections();
                }
                _ = beats.tick() => self.beat(),
            }
            if self.paused_until <= Instant::now() || self.unsent_bytes >= MAX_UNSENT_BYTES {
                self.send_changes();
            }
        }
    }

    fn take(&mut self, commit: &Commit) {
        let mut channels = lock(&self.channels);
        let Some(channels) = channels.as_mut() else {
            return;
        };
        let snapshot = &commit.snapshot;
        let is_watched = channels.watchers.receiver_count() > 0;
        let now_ms = self.clock.unix_ms();
        let mut topics: BTreeMap<Topic, Vec<ChangeItem>> = BTreeMap::new();
        for id in commit.ids.iter() {
            if id.collection() == Collection::Topics
                && let Some((topic, TopicEntity::Message(_))) = read_topic_key(id.key())
                && channels.topics.contains_key(&topic)
                && let Some(message) = message_item(snapshot, id)
            {
                topics.entry(topic).or_default().push(message);
            }
            if is_watched && let Some(change) = change_item(snapshot, id, now_ms) {
                self.unsent_bytes += change.json.len();
                self.unsent.push(change);
            }
        }
        let mut keep = |items, position| {
            let changes = Event::Changes(Arc::new(Changes::new(items, position)));
            self.waiting.keep(snapshot.group(), changes)
        };
        for (topic, messages) in topics {
            if let Some(channel) = channels.topics.get(&topic) {
                let position = position_at(&self.positions, snapshot);
                let _no_listener = channel.send(keep(messages, position));
            }
        }
        if is_watched && commit.ids.iter().any(|id| id.collection().is_of_users()) {
            self.unsent_position = Some(snapshot.clone());
        }
    }

    /// Sends the changes to the watching clients. If they are many, a pause begins, in which
    /// further changes gather.
    fn send_changes(&mut self) {
        let Some(group) = self.unsent.last().map(|last| last.group) else {
            return;
        };
        let changes = Changes::new(std::mem::take(&mut self.unsent), None);
        self.unsent_bytes = 0;
        let event = self.waiting.keep(group, Event::Changes(Arc::new(changes)));
        if let Some(channels) = &*lock(&self.channels) {
            let watchers = channels.watchers.send(event).unwrap_or(0);
            self.paused_until = Instant::now() + pause_for(watchers);
        }
    }

    fn send_position(&mut self) {
        let Some(snapshot) = self.unsent_position.take() else {
            return;
        };
        let channels = lock(&self.channels);
        if let Some(channels) = channels.as_ref()
            && channels.watchers.receiver_count() > 0
            && let Some(position) = position_at(&self.positions, &snapshot)
        {
            let position = Event::Changes(Arc::new(Changes::new(Vec::new(), Some(position))));
            let event = self.waiting.keep(snapshot.group(), position);
            let _no_listener = channels.watchers.send(event);
        }
    }

    /// Sends extra heartbeats to find dead connections. The other side answers the first one with a
    /// reset, and the second one fails.
    fn find_dead_connections(&mut self) {
        if self.is_full.swap(false, Ordering::Relaxed) {
            self.extra_beats = 2;
        }
        if self.extra_beats > 0 {
            self.extra_beats -= 1;
            self.beat();
        }
    }

    fn beat(&mut self) {
        let mut channels = lock(&self.channels);
        let Some(channels) = channels.as_mut() else {
            return;
        };
        let beat = self.waiting.keep(u64::MAX, Event::Heartbeat);
        channels
            .topics
            .retain(|_, channel| channel.send(beat.clone()).is_ok());
        let _no_listener = channels.watchers.send(beat);
    }
}

/// Returns the position of a client that has received everything in `snapshot`.
fn position_at(positions: &Positions, snapshot: &Snapshot) -> Option<String> {
    let position = positions.at(snapshot);
    position.map(|position| Since::Position(position).to_text())
}

/// Returns a message as the listeners of its topic get it. Returns `None` if there is none, or if
/// it cannot be read.
pub(crate) fn message_item(snapshot: &Snapshot, id: &EntityId) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()??;
    let message = listed_message(snapshot, id, &entity).ok()??;
    Some(ChangeItem {
        id: id.clone(),
        group: snapshot.group(),
        json: Bytes::from(serde_json::to_vec(&message).ok()?),
    })
}

/// Returns a change as watching clients get it, with the entity as it is in `snapshot`. Returns
/// `None` if the entity is not for users, or if it cannot be read.
pub(crate) fn change_item(snapshot: &Snapshot, id: &EntityId, now_ms: u64) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()?.unwrap_or_default();
    let mut change = change(id, &entity, now_ms, MAX_INLINE_BYTES)?;
    let mut json = serde_json::to_vec(&change).ok()?;
    if json.len() > MAX_CHANGE_BYTES {
        change.value = None;
        json = serde_json::to_vec(&change).ok()?;
    }
    Some(ChangeItem {
        id: id.clone(),
        group: snapshot.group(),
        json: json.into(),
    })
}
