//! A broadcaster of the feed. It queues an event only for the listeners whose keys the event has.
//!
//! A listener that got changes gets the next position at once. The others get the newest position
//! with their heartbeat, which wakes them anyway. So a write costs nothing for them.
//!
//! Invariant: a listener whose queue was full learns that before it receives another event.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    mem,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use grapevine_model::{EntityId, KeyRanges};
use grapevine_util::mutex::lock;
use tokio::sync::{Notify, mpsc};

use super::range_index::{ListenerId, RangeIndex};
use crate::{
    Changes, Event,
    live::events::{WaitingEvent, WaitingEvents},
};

/// The sending side. When it is dropped, its listeners find it closed.
#[derive(Debug)]
pub struct Broadcaster {
    /// Maximum number of events that wait for one listener.
    capacity: usize,
    /// The waiting events of all broadcasters, which share one limit.
    waiting: Arc<Mutex<WaitingEvents>>,
    listeners: Mutex<Listeners>,
    last_left: Notify,
}

#[derive(Debug, Default)]
struct Listeners {
    next_id: ListenerId,
    queues: BTreeMap<ListenerId, Queue>,
    index: RangeIndex,
    /// The listeners with a field filter.
    filtered: BTreeSet<ListenerId>,
    /// The listeners that got changes since the last position.
    active: BTreeSet<ListenerId>,
    /// The newest position since the last heartbeat, with the number of its commit.
    position: Option<(u64, String)>,
}

#[derive(Debug)]
struct Queue {
    sender: mpsc::Sender<Arc<WaitingEvent>>,
    has_lagged: Arc<AtomicBool>,
}

impl Queue {
    fn push(&self, event: &Arc<WaitingEvent>) {
        if self.sender.try_send(Arc::clone(event)).is_err() {
            self.has_lagged.store(true, Ordering::SeqCst);
        }
    }
}

impl Broadcaster {
    pub(super) fn new(capacity: usize, waiting: &Arc<Mutex<WaitingEvents>>) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            waiting: Arc::clone(waiting),
            listeners: Mutex::default(),
            last_left: Notify::new(),
        })
    }

    /// Adds a listener of `ranges`. Its events may have other keys too.
    pub fn subscribe(self: &Arc<Self>, ranges: KeyRanges) -> Subscription {
        let (sender, receiver) = mpsc::channel(self.capacity);
        let has_lagged = Arc::default();
        let queue = Queue {
            sender,
            has_lagged: Arc::clone(&has_lagged),
        };
        let mut listeners = lock(&self.listeners);
        let id = listeners.next_id;
        listeners.next_id += 1;
        listeners.queues.insert(id, queue);
        listeners.index.insert(id, &ranges);
        Subscription {
            broadcaster: Arc::downgrade(self),
            id,
            ranges,
            receiver,
            has_lagged,
        }
    }

    /// Returns the number of open subscriptions.
    pub fn listener_count(&self) -> usize {
        lock(&self.listeners).queues.len()
    }

    /// Returns false if nobody would get a change of this entity.
    pub fn has_listener(&self, id: &EntityId) -> bool {
        lock(&self.listeners).index.has_listener(id)
    }

    /// Returns true if a listener needs the states of maps before their changes.
    pub fn needs_previous_states(&self) -> bool {
        !lock(&self.listeners).filtered.is_empty()
    }

    /// Waits until the broadcaster has no listeners. Only one task may wait.
    pub async fn unused(&self) {
        while self.listener_count() > 0 {
            self.last_left.notified().await;
        }
    }

    /// Sends changes to their listeners, and returns the number of these. Listeners that began at
    /// `commit` or later skip them.
    pub fn send(&self, commit: u64, changes: Changes) -> usize {
        let mut listeners = lock(&self.listeners);
        let ids = changes.items.iter().map(|item| &item.id);
        let receivers = listeners.index.listeners(ids);
        let event = self.keep(commit, changes);
        for id in &receivers {
            listeners.queues[id].push(&event);
        }
        listeners.active.extend(&receivers);
        receivers.len()
    }

    /// Announces the position of `commit`. All changes up to it must have been sent.
    pub fn send_position(&self, commit: u64, position: String) {
        let mut listeners = lock(&self.listeners);
        let event = self.keep_position(commit, position.clone());
        for id in mem::take(&mut listeners.active) {
            listeners.queues[&id].push(&event);
        }
        listeners.position = Some((commit, position));
    }

    /// Sends a heartbeat to all listeners, and before it the position if that has changed.
    pub(super) fn beat(&self) {
        let mut listeners = lock(&self.listeners);
        let position = listeners.position.take();
        let position = position.map(|(commit, position)| self.keep_position(commit, position));
        let beat = lock(&self.waiting).keep(u64::MAX, Event::Heartbeat);
        for queue in listeners.queues.values() {
            if let Some(position) = &position {
                queue.push(position);
            }
            queue.push(&beat);
        }
    }

    fn keep_position(&self, commit: u64, position: String) -> Arc<WaitingEvent> {
        self.keep(commit, Changes::new(Vec::new(), Some(position)))
    }

    fn keep(&self, commit: u64, changes: Changes) -> Arc<WaitingEvent> {
        lock(&self.waiting).keep(commit, Event::Changes(Arc::new(changes)))
    }
}

/// The reason why a listener gets no event.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RecvError {
    /// Its queue was full. The events up to now are dropped, and later ones arrive again.
    Lagged,
    Closed,
}

/// The receiving side for one listener. It leaves the broadcaster when it is dropped.
pub struct Subscription {
    broadcaster: Weak<Broadcaster>,
    id: ListenerId,
    ranges: KeyRanges,
    receiver: mpsc::Receiver<Arc<WaitingEvent>>,
    has_lagged: Arc<AtomicBool>,
}

impl Subscription {
    pub(crate) const fn ranges(&self) -> &KeyRanges {
        &self.ranges
    }

    /// Asks for the state of each map before its change, which a field filter needs.
    pub(crate) fn request_previous_states(&self) {
        if let Some(broadcaster) = self.broadcaster.upgrade() {
            lock(&broadcaster.listeners).filtered.insert(self.id);
        }
    }

    /// Waits for the next event. It is cancel safe.
    pub(crate) async fn recv(&mut self) -> Result<Arc<WaitingEvent>, RecvError> {
        let event = self.receiver.recv().await.ok_or(RecvError::Closed)?;
        if self.has_lagged.swap(false, Ordering::SeqCst) {
            for _ in 0..self.receiver.len() {
                let _dropped = self.receiver.try_recv();
            }
            return Err(RecvError::Lagged);
        }
        Ok(event)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let Some(broadcaster) = self.broadcaster.upgrade() else {
            return;
        };
        let mut listeners = lock(&broadcaster.listeners);
        listeners.index.remove(self.id, &self.ranges);
        listeners.active.remove(&self.id);
        listeners.filtered.remove(&self.id);
        listeners.queues.remove(&self.id);
        if listeners.queues.is_empty() {
            broadcaster.last_left.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use grapevine_model::Collection;

    use super::*;
    use crate::ChangeItem;

    fn change(key: &str) -> Changes {
        let id = EntityId::new(Collection::Kv, key).expect("a valid key");
        Changes::new(vec![ChangeItem::local(id, "{}".into(), 0)], None)
    }

    /// Takes the waiting events, and returns the numbers of their commits.
    fn received(subscription: &mut Subscription) -> Vec<Result<u64, RecvError>> {
        let events = std::iter::from_fn(|| subscription.recv().now_or_never());
        events.map(|event| Ok(event?.commit)).collect()
    }

    #[test]
    fn a_listener_of_other_keys_sleeps_until_the_heartbeat_brings_the_position() {
        let broadcaster = Broadcaster::new(8, &Arc::default());
        let mut ann = broadcaster.subscribe(KeyRanges::with_prefix(None, "ann/"));
        let mut bob = broadcaster.subscribe(KeyRanges::with_prefix(None, "bob/"));
        assert_eq!(broadcaster.send(1, change("ann/1")), 1);
        broadcaster.send_position(2, "second".to_owned());
        broadcaster.send_position(3, "third".to_owned());
        assert_eq!(received(&mut ann), [Ok(1), Ok(2)]);
        assert_eq!(received(&mut bob), []);
        broadcaster.beat();
        broadcaster.beat();
        assert_eq!(received(&mut bob), [Ok(3), Ok(u64::MAX), Ok(u64::MAX)]);
    }

    #[test]
    fn a_listener_learns_of_a_gap_before_any_later_event() {
        let broadcaster = Broadcaster::new(2, &Arc::default());
        let mut ann = broadcaster.subscribe(KeyRanges::with_prefix(None, ""));
        for commit in 1..=3 {
            broadcaster.send(commit, change("a"));
        }
        assert_eq!(received(&mut ann), [Err(RecvError::Lagged)]);
        broadcaster.send(4, change("a"));
        assert_eq!(received(&mut ann), [Ok(4)]);
        drop(ann);
        broadcaster.send_position(4, "fourth".to_owned());
        assert_eq!(broadcaster.unused().now_or_never(), Some(()));
    }
}
