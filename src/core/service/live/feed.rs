//! The feed sends every change that this node receives, from clients or from peers, to the
//! listeners of its key.
//!
//! One task receives each commit, renders once each change that has a listener, and sends it to the
//! broadcaster of the watching clients or to the broadcaster of its topic. A broadcaster holds a
//! bounded number of events for each listener. A listener that reads too slowly is told so and
//! disconnected; nobody waits for it.
//!
//! With a layout, the commits of this node are only a part. A `sharding::Follower` for each
//! subject then reads the changes from the replicas, and the task sends only heartbeats.
//!
//! Invariant: a listener that subscribes first and takes a snapshot afterwards misses nothing,
//! because every later change comes through the broadcaster. If the task cannot keep up with the
//! store, all listeners are disconnected.

mod broadcaster;
mod map_coalescer;
mod range_index;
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
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

pub(crate) use self::broadcaster::{Broadcaster, RecvError, Subscription};
use crate::{
    Caller, ServiceError,
    access::{FairSemaphore, LimitKind, SharePermit},
    live::events::WaitingEvents,
};

/// How often watching clients get a new position, while their data changes.
pub(crate) const POSITION_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of listeners that hold a large page of missed changes.
const MAX_CATCHING_UP: usize = 128;

/// The permit of one listener.
pub struct ListenerPermit {
    _node: OwnedSemaphorePermit,
    _user: SharePermit,
}

/// The changes that the listeners of one broadcaster get.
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

/// The broadcasters of the running task. A panic of the task leaves them valid.
#[derive(Debug)]
struct Broadcasters {
    watchers: Arc<Broadcaster>,
    topics: BTreeMap<Topic, Arc<Broadcaster>>,
    /// With a layout, these broadcasters replace the others. Each has a follower.
    followers: Option<BTreeMap<FeedSubject, Arc<Broadcaster>>>,
}

/// Sends changes to all listeners.
#[derive(Debug)]
pub struct Feed {
    broadcasters: Arc<Mutex<Option<Broadcasters>>>,
    /// The waiting events of all broadcasters.
    waiting: Arc<Mutex<WaitingEvents>>,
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
            broadcasters: Arc::default(),
            waiting: Arc::default(),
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
        let mut share = caller.share(LimitKind::Streams);
        if let Err(error) = share.resize(1) {
            // One user at its own limit must not make the feed check all listeners.
            if self.listeners() >= self.max_listeners / 2 {
                self.is_full.store(true, Ordering::Relaxed);
            }
            return Err(error.into());
        }
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            self.is_full.store(true, Ordering::Relaxed);
            caller.note_refusal(LimitKind::Streams);
            let detail =
                "this node has the maximum number of listeners; try again, or ask another node";
            return Err(ServiceError::Overloaded(detail.to_owned()));
        };
        Ok(ListenerPermit {
            _node: permit,
            _user: share,
        })
    }

    /// Removes the broadcaster of a follower. Returns false if it stays, because `if_unused` is
    /// true and it has listeners.
    pub(crate) fn remove_follower(&self, subject: &FeedSubject, if_unused: bool) -> bool {
        let mut broadcasters = lock(&self.broadcasters);
        let Some(followers) = broadcasters
            .as_mut()
            .and_then(|broadcasters| broadcasters.followers.as_mut())
        else {
            return true;
        };
        let stays = if_unused
            && followers
                .get(subject)
                .is_some_and(|broadcaster| broadcaster.listener_count() > 0);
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
