//! The feed sends every change that this node receives, from clients or from peers, to all
//! listeners.
//!
//! One task receives each commit, renders its changes once, and sends them to the channel of the
//! clients that watch everything and to the channels of the topics. A channel holds a bounded
//! number of events. A listener that reads too slowly is told so and disconnected; nobody waits for
//! it.
//!
//! With a layout, the commits of this node are only a part. A `follower` for each subject then
//! reads the changes from the replicas, and the task sends only heartbeats.
//!
//! Invariant: a listener that subscribes first and takes a snapshot afterwards misses nothing,
//! because every later change comes through the channel. If the task cannot keep up with the store,
//! all listeners are disconnected.

mod task;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use grapevine_crdt::Entity;
use grapevine_model::{EntityId, Topic};
use grapevine_store::Snapshot;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio_util::sync::CancellationToken;

use self::task::Task;
use crate::{
    Caller, CutView, Service, ServiceError,
    fair_semaphore::FairSemaphore,
    live::{
        changes::change,
        events::{ChangeItem, Changes, Event, WaitingEvent, WaitingEvents},
        follower::{Follower, FollowerStart, Source},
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
pub(super) const POSITION_PERIOD: Duration = Duration::from_secs(1);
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

/// The sender of the events for the listeners of one subject.
pub(super) type Sender = broadcast::Sender<Arc<WaitingEvent>>;

/// The permit of one listener.
pub(crate) type ListenerPermit = OwnedSemaphorePermit;

/// The channels of the running task.
#[derive(Debug)]
struct Channels {
    watchers: Sender,
    topics: BTreeMap<Topic, Sender>,
    /// With a layout, these channels replace the others. Each has a follower.
    followers: Option<BTreeMap<Source, Sender>>,
}

/// Locks the channels. A panic of the task leaves them valid.
fn lock(channels: &Mutex<Option<Channels>>) -> MutexGuard<'_, Option<Channels>> {
    channels.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends changes to all listeners.
#[derive(Debug)]
pub struct Feed {
    channels: Arc<Mutex<Option<Channels>>>,
    /// The waiting events of all followers.
    followed: Mutex<WaitingEvents>,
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
            followed: Mutex::default(),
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

    /// Subscribes to the changes of `source` from now on. The events may have other collections
    /// too.
    pub(super) fn subscribe(&self, service: &Arc<Service>, source: Source) -> Events {
        self.with_channels(service, |channels| {
            match (&mut channels.followers, source) {
                (None, Source::Changes(_)) => channels.watchers.subscribe(),
                (None, Source::Messages(topic)) => {
                    let channel = channels.topics.entry(topic);
                    channel
                        .or_insert_with(|| Sender::new(TOPIC_EVENTS))
                        .subscribe()
                }
                (Some(followers), source) => {
                    if let Some(channel) = followers.get(&source) {
                        return channel.subscribe();
                    }
                    let (sender, events) = broadcast::channel(match source {
                        Source::Changes(_) => WATCH_EVENTS,
                        Source::Messages(_) => TOPIC_EVENTS,
                    });
                    let CutView {
                        state,
                        number,
                        losses,
                        ..
                    } = service.checkpoints.positions().view();
                    let losses = losses.unwrap_or(0);
                    let start = FollowerStart {
                        state,
                        number,
                        losses,
                    };
                    followers.insert(source.clone(), sender.clone());
                    Follower::spawn(Arc::clone(service), source, sender, &start);
                    events
                }
            }
        })
    }

    /// Sends the changes of a follower. Listeners that began at `group` or later skip them.
    pub(super) fn send(&self, listeners: &Sender, group: u64, changes: Changes) {
        let mut waiting = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        let event = waiting.keep(group, Event::Changes(Arc::new(changes)));
        drop(waiting);
        let _no_listener = listeners.send(event);
    }

    /// Removes the channel of a follower. Returns false if it stays, because `if_unused` is true
    /// and it has listeners.
    pub(super) fn remove_follower(&self, source: &Source, if_unused: bool) -> bool {
        let mut channels = lock(&self.channels);
        let Some(followers) = channels.as_mut().and_then(|it| it.followers.as_mut()) else {
            return true;
        };
        let stays = if_unused
            && followers
                .get(source)
                .is_some_and(|it| it.receiver_count() > 0);
        if !stays {
            followers.remove(source);
        }
        !stays
    }

    /// Starts the task if it does not run.
    fn with_channels<T>(&self, service: &Arc<Service>, take: impl FnOnce(&mut Channels) -> T) -> T {
        let mut channels = lock(&self.channels);
        let channels = channels.get_or_insert_with(|| {
            let commits = service.store.watch(MAX_WAITING_COMMITS);
            let task = Task::new(self, service);
            let followers = service.router.is_sharded().then(BTreeMap::new);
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
                followers,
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

/// Returns a message as the listeners of its topic get it. Returns `None` if there is none, or if
/// it cannot be read.
pub(crate) fn message_item(snapshot: &Snapshot, id: &EntityId) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()??;
    let message = listed_message(snapshot, id, &entity).ok()??;
    let json = serde_json::to_vec(&message).ok()?;
    Some(ChangeItem::local(id.clone(), json.into(), snapshot.group()))
}

/// Returns a change as watching clients get it, with the entity as it is in `snapshot`. Returns
/// `None` if the entity is not for users, or if it cannot be read.
fn change_item(snapshot: &Snapshot, id: &EntityId, now_ms: u64) -> Option<ChangeItem> {
    let entity = snapshot.entity(id).ok()?.unwrap_or_default();
    let json = render_change(id, &entity, now_ms)?;
    Some(ChangeItem::local(id.clone(), json, snapshot.group()))
}

/// Returns the JSON of a change as watching clients get it; `None` if the entity is not for users.
pub(super) fn render_change(id: &EntityId, entity: &Entity, now_ms: u64) -> Option<Bytes> {
    let mut change = change(id, entity, now_ms, MAX_INLINE_BYTES)?;
    let mut json = serde_json::to_vec(&change).ok()?;
    if json.len() > MAX_CHANGE_BYTES {
        change.value = None;
        json = serde_json::to_vec(&change).ok()?;
    }
    Some(json.into())
}
