//! The feed sends every change that this node receives, from clients or from peers, to all
//! listeners.
//!
//! One task receives each commit, renders its changes once, and sends them to the channel of the
//! clients that watch everything and to the channels of the topics. A channel holds a bounded
//! number of events. A listener that reads too slowly is told so and disconnected; nobody waits for
//! it.
//!
//! With a layout, the commits of this node are only a part. A `sharding::Follower` for each
//! subject then reads the changes from the replicas, and the task sends only heartbeats.
//!
//! Invariant: a listener that subscribes first and takes a snapshot afterwards misses nothing,
//! because every later change comes through the channel. If the task cannot keep up with the store,
//! all listeners are disconnected.

mod task;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use grapevine_model::{Collection, PartitionSet, Topic};
use grapevine_util::mutex::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, broadcast};
use tokio_util::sync::CancellationToken;

use crate::{
    Caller, ServiceError,
    access::FairSemaphore,
    live::events::{Changes, Event, WaitingEvent, WaitingEvents},
};

/// How often watching clients get a new position, while data changes.
pub(crate) const POSITION_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of listeners that hold a large page of missed changes.
const MAX_CATCHING_UP: usize = 128;
/// One of so many permits is kept for clients other than public web pages.
const RESERVED_PERMIT_RATIO: usize = 10;

/// The receiver of the events for one listener.
pub(crate) type Events = broadcast::Receiver<Arc<WaitingEvent>>;

/// The sender of the events for the listeners of one subject.
pub(crate) type Sender = broadcast::Sender<Arc<WaitingEvent>>;

/// The permit of one listener.
pub type ListenerPermit = OwnedSemaphorePermit;

/// The changes that the listeners of one channel get.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FeedSubject {
    /// All changes of a collection, or of all collections.
    Changes(Option<Collection>),
    Messages(Topic),
}

impl FeedSubject {
    pub(crate) fn partitions(&self) -> PartitionSet {
        match self {
            Self::Changes(_) => PartitionSet::USER,
            Self::Messages(topic) => topic.partition().into(),
        }
    }
}

/// The channels of the running task. A panic of the task leaves them valid.
#[derive(Debug)]
struct Channels {
    watchers: Sender,
    topics: BTreeMap<Topic, Sender>,
    /// With a layout, these channels replace the others. Each has a follower.
    followers: Option<BTreeMap<FeedSubject, Sender>>,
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
    pub fn try_acquire(&self, caller: &Caller) -> Result<ListenerPermit, ServiceError> {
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

    /// Sends the changes of a follower. Listeners that began at `group` or later skip them.
    pub(crate) fn send(&self, listeners: &Sender, group: u64, changes: Changes) {
        let mut waiting = lock(&self.followed);
        let event = waiting.keep(group, Event::Changes(Arc::new(changes)));
        drop(waiting);
        let _no_listener = listeners.send(event);
    }

    /// Removes the channel of a follower. Returns false if it stays, because `if_unused` is true
    /// and it has listeners.
    pub(crate) fn remove_follower(&self, subject: &FeedSubject, if_unused: bool) -> bool {
        let mut channels = lock(&self.channels);
        let Some(followers) = channels
            .as_mut()
            .and_then(|channels| channels.followers.as_mut())
        else {
            return true;
        };
        let stays = if_unused
            && followers
                .get(subject)
                .is_some_and(|sender| sender.receiver_count() > 0);
        if !stays {
            followers.remove(subject);
        }
        !stays
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.closing.cancel();
    }
}
