//! The feed sends every change that this node receives, from clients or from peers, to the
//! listeners of its key.
//!
//! The [replicas](crate::ReplicaChanges::subscribe) render each change once, and send it to a
//! `broadcaster`. That holds a bounded number of events for each listener. A listener that reads
//! too slowly is told so and disconnected; nobody waits for it. The feed itself limits the
//! listeners, and sends their heartbeats.
//!
//! Invariant: a listener that subscribes first and takes a snapshot afterwards misses nothing,
//! because every later change comes through the broadcaster.

pub(crate) mod broadcaster;
pub(crate) mod range_index;

use std::{
    fmt::Debug,
    sync::{
        Arc, Mutex, Once, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use grapevine_access::{FairSemaphore, LimitKind, SharePermit};
use grapevine_data::{Caller, ServiceError};
use grapevine_model::{Collection, PartitionSet, Topic};
use grapevine_util::mutex::lock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

use super::events::WaitingEvents;
use crate::Broadcaster;

/// How often watching clients get a new position, while their data changes.
pub const POSITION_PERIOD: Duration = Duration::from_secs(1);
/// The maximum number of events that wait for a watching client.
const WATCH_EVENTS: usize = 1_024;

/// The maximum number of events that wait for a listener of a topic.
const TOPIC_EVENTS: usize = 256;
/// The maximum number of listeners that hold a large page of missed changes.
const MAX_CATCHING_UP: usize = 128;

/// The permit of one listener.
pub struct ListenerPermit {
    _node: OwnedSemaphorePermit,
    _user: SharePermit,
}

/// The changes that the listeners of one broadcaster get.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FeedSubject {
    /// All changes of a collection, or of all collections.
    Changes(Option<Collection>),
    /// The new messages of one topic.
    Messages(Topic),
}

impl FeedSubject {
    /// Returns the partitions in which these changes can happen.
    #[must_use]
    pub fn partitions(&self) -> PartitionSet {
        match self {
            Self::Changes(_) => PartitionSet::USER,
            Self::Messages(topic) => topic.partition().into(),
        }
    }
}

/// Limits the listeners of a node, and keeps their connections open.
#[derive(Debug)]
pub struct Feed {
    /// Those that get heartbeats.
    broadcasters: Arc<Mutex<Vec<Weak<Broadcaster>>>>,
    /// The first broadcaster starts the task for the heartbeats.
    heartbeat_task: Once,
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
            heartbeat_task: Once::new(),
            waiting: Arc::default(),
            permits: Arc::new(Semaphore::new(max_listeners)),
            catching_up: FairSemaphore::new(MAX_CATCHING_UP),
            max_listeners,
            heartbeat,
            is_full: Arc::default(),
            closing: CancellationToken::new(),
        }
    }

    /// Returns a new broadcaster for the listeners of `subject`.
    pub fn broadcaster(&self, subject: &FeedSubject) -> Arc<Broadcaster> {
        let capacity = match subject {
            FeedSubject::Changes(_) => WATCH_EVENTS,
            FeedSubject::Messages(_) => TOPIC_EVENTS,
        };
        let broadcaster = Broadcaster::new(capacity, &self.waiting);
        lock(&self.broadcasters).push(Arc::downgrade(&broadcaster));
        self.heartbeat_task.call_once(|| {
            let beats = send_heartbeats(
                self.broadcasters.clone(),
                self.heartbeat,
                self.is_full.clone(),
            );
            tokio::spawn(self.closing.clone().run_until_cancelled_owned(beats));
        });
        broadcaster
    }

    /// Returns the number of listeners.
    #[must_use]
    pub fn listeners(&self) -> usize {
        self.max_listeners - self.permits.available_permits()
    }

    /// Returns a permit for a listener. If all are taken, the feed looks for listeners whose
    /// connection is dead, so that a permit becomes free soon.
    pub fn try_acquire(&self, caller: &Caller) -> Result<ListenerPermit, ServiceError> {
        let mut share = caller.limits().share(LimitKind::Streams);
        if let Err(error) = share.resize(1) {
            // One user at its own limit must not make the feed check all listeners.
            if self.listeners() >= self.max_listeners / 2 {
                self.is_full.store(true, Ordering::Relaxed);
            }
            return Err(error.into());
        }
        let Ok(permit) = self.permits.clone().try_acquire_owned() else {
            self.is_full.store(true, Ordering::Relaxed);
            caller.limits().note_refusal(LimitKind::Streams);
            let detail =
                "this node has the maximum number of listeners; try again, or ask another node";
            return Err(ServiceError::Overloaded(detail.to_owned()));
        };
        Ok(ListenerPermit {
            _node: permit,
            _user: share,
        })
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.closing.cancel();
    }
}

/// Sends a heartbeat in each `period`, and extra ones when the feed `is_full`.
async fn send_heartbeats(
    broadcasters: Arc<Mutex<Vec<Weak<Broadcaster>>>>,
    period: Duration,
    is_full: Arc<AtomicBool>,
) {
    let mut beats = interval(period);
    let mut checks = interval(POSITION_PERIOD);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut extra_beats = 0;
    loop {
        tokio::select! {
            _ = beats.tick() => {}
            _ = checks.tick() => {
                lock(&broadcasters).retain(|broadcaster| broadcaster.strong_count() > 0);
                // Two heartbeats find a dead connection: the other side responds to the first with
                // a reset, and the second fails.
                if is_full.swap(false, Ordering::Relaxed) {
                    extra_beats = 2;
                }
                if extra_beats == 0 {
                    continue;
                }
                extra_beats -= 1;
            }
        }
        for broadcaster in lock(&broadcasters).iter().filter_map(Weak::upgrade) {
            broadcaster.beat();
        }
    }
}
