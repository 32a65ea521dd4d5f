//! The events that listeners get. Events are shared: each change is rendered once, however many
//! clients listen.
//!
//! Waiting events take memory. When they take too much, the oldest are dropped, and a listener that
//! had not received them is told that it was too slow.

use std::{
    collections::VecDeque,
    fmt::Debug,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use grapevine_crdt::raw::Dot;
use grapevine_model::{EntityId, KeyRanges};
use grapevine_util::mutex::lock;

use crate::PreviousState;

/// The maximum size in bytes of all waiting events.
const MAX_WAITING_BYTES: usize = 64 * 1_024 * 1_024;
/// The maximum number of waiting events.
const MAX_WAITING_EVENTS: usize = 65_536;
/// The memory that changes may take for each listener.
const MAX_COPIED_BYTES: usize = 64 * 1_024;

/// The next event for a listener.
#[derive(Clone, Debug)]
pub enum Event {
    /// Changes, or a new position, or both.
    Changes(Arc<Changes>),
    /// Nothing changed. It keeps the connection open. The first one follows the missed changes.
    Heartbeat,
    /// The end: the listener was too slow.
    Overflow,
    /// The end: the node stops, the access token is no longer valid, or the store cannot be read.
    End,
}

/// Changes that listeners get together.
#[derive(Debug, Default)]
pub struct Changes {
    /// The changes, in order. A listener of a topic gets its messages.
    pub items: Vec<ChangeItem>,
    /// The position after the changes, if it is known. A client that reconnects goes on from it.
    pub position: Option<String>,
    encoded: OnceLock<Bytes>,
    /// The indexes of `items` in the order of collections and keys.
    by_key: OnceLock<Vec<usize>>,
}

/// One change.
#[derive(Clone, Debug)]
pub struct ChangeItem {
    /// The changed entity.
    pub id: EntityId,
    /// The JSON of an [`api::Change`](grapevine_api::Change), or of an
    /// [`api::Message`](grapevine_api::Message).
    pub json: Bytes,
    /// The commit after which the entity was read.
    pub(crate) commit: u64,
    /// With a layout, the writes for which the change is sent. A listener that has them skips it.
    pub dots: Box<[Dot]>,
    /// Lets a filter decide whether the map matched before this change.
    pub previous: PreviousState,
}

impl ChangeItem {
    /// Returns a change that was read from this node's store after `commit`.
    pub(crate) fn local(id: EntityId, json: Bytes, commit: u64) -> Self {
        Self {
            commit,
            ..Self::remote(id, json, Box::default())
        }
    }

    /// Returns a change that a replica has sent.
    pub const fn remote(id: EntityId, json: Bytes, dots: Box<[Dot]>) -> Self {
        // No commit of this node has the change, so no listener skips it by its commit.
        let commit = u64::MAX;
        Self {
            id,
            json,
            commit,
            dots,
            previous: PreviousState::Unknown,
        }
    }
}

impl Changes {
    /// `position` is where a client continues after `items`; `None` inside a backlog.
    #[must_use]
    pub fn new(items: Vec<ChangeItem>, position: Option<String>) -> Self {
        Self {
            items,
            position,
            encoded: OnceLock::new(),
            by_key: OnceLock::new(),
        }
    }

    /// Returns the changes in `ranges`, in order. A batch for a thousand listeners is sorted once,
    /// so that none of them has to look at all of it.
    pub(super) fn select(&self, ranges: &KeyRanges) -> impl Iterator<Item = &ChangeItem> {
        let id = |index: &usize| &self.items[*index].id;
        let by_key = self.by_key.get_or_init(|| {
            let mut indexes: Vec<usize> = (0..self.items.len()).collect();
            indexes.sort_by_key(|index| (id(index).collection(), id(index).key()));
            indexes
        });
        let mut selected: Vec<usize> = ranges.select(by_key, |index| id(index)).copied().collect();
        selected.sort_unstable();
        selected.into_iter().map(|index| &self.items[index])
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.items.is_empty() && self.position.is_none()
    }

    /// Returns true if the changes are too large for each listener to have its own copy.
    #[must_use]
    pub fn are_large(&self) -> bool {
        self.bytes() > MAX_COPIED_BYTES
    }

    /// Returns the changes as a protocol sends them. `encode` runs once for all listeners.
    pub fn encoded(&self, encode: impl FnOnce() -> Bytes) -> Bytes {
        self.encoded.get_or_init(encode).clone()
    }

    /// Returns the approximate size in memory: the JSON, and a copy of it in the encoding of the
    /// protocol.
    fn bytes(&self) -> usize {
        let bytes = |item: &ChangeItem| 2 * item.json.len() + item.previous.bytes();
        self.items.iter().map(bytes).sum()
    }
}

/// An event that waits for its listeners.
#[derive(Debug)]
pub(crate) struct WaitingEvent {
    /// The number of the last commit in the event.
    pub(crate) commit: u64,
    slot: Mutex<BudgetedEvent>,
}

impl WaitingEvent {
    /// Returns the event, or [`Event::Overflow`] if it waited too long.
    pub(crate) fn event(&self) -> Event {
        lock(&self.slot).event.clone()
    }
}

/// An event, with its bytes in the total of all waiting events.
#[derive(Debug)]
struct BudgetedEvent {
    event: Event,
    bytes: usize,
    total_bytes: Arc<AtomicUsize>,
}

impl BudgetedEvent {
    fn new(event: Event, total_bytes: &Arc<AtomicUsize>) -> Self {
        let bytes = match &event {
            Event::Changes(changes) => changes.bytes(),
            Event::Heartbeat | Event::Overflow | Event::End => 0,
        };
        total_bytes.fetch_add(bytes, Ordering::Relaxed);
        let total_bytes = Arc::clone(total_bytes);
        Self {
            event,
            bytes,
            total_bytes,
        }
    }
}

impl Drop for BudgetedEvent {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// All waiting events.
#[derive(Debug, Default)]
pub(crate) struct WaitingEvents {
    total_bytes: Arc<AtomicUsize>,
    events: VecDeque<Weak<WaitingEvent>>,
}

impl WaitingEvents {
    /// Keeps an event until every listener has it. `commit` is the number of its last commit.
    pub(crate) fn keep(&mut self, commit: u64, event: Event) -> Arc<WaitingEvent> {
        let slot = Mutex::new(BudgetedEvent::new(event, &self.total_bytes));
        let event = Arc::new(WaitingEvent { commit, slot });
        self.events.push_back(Arc::downgrade(&event));
        self.bound(MAX_WAITING_BYTES);
        event
    }

    /// Drops the oldest events until the waiting ones have at most `max_bytes` bytes.
    fn bound(&mut self, max_bytes: usize) {
        while let Some(oldest) = self.events.front() {
            if let Some(event) = oldest.upgrade() {
                let bytes = self.total_bytes.load(Ordering::Relaxed);
                if bytes <= max_bytes && self.events.len() <= MAX_WAITING_EVENTS {
                    break;
                }
                *lock(&event.slot) = BudgetedEvent::new(Event::Overflow, &self.total_bytes);
            }
            self.events.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use grapevine_model::Collection;

    use super::*;

    #[test]
    fn the_oldest_waiting_events_are_dropped_at_the_limit() {
        let mut waiting = WaitingEvents::default();
        let id = EntityId::new(Collection::Kv, "key").expect("a valid key");
        let event = |size: usize| {
            let id = id.clone();
            let json = vec![b'1'; size].into();
            let changes = Changes::new(vec![ChangeItem::local(id, json, 0)], None);
            Event::Changes(Arc::new(changes))
        };
        let first = waiting.keep(1, event(1_000));
        let second = waiting.keep(2, event(1_000));
        waiting.bound(3_000);
        assert!(matches!(first.event(), Event::Overflow));
        let Event::Changes(changes) = second.event() else {
            panic!("the second event fits");
        };
        assert_eq!(changes.items[0].json.len(), 1_000);
        drop((first, second));
        assert_eq!(waiting.total_bytes.load(Ordering::Relaxed), 0);
        let _third = waiting.keep(3, event(1));
        assert_eq!(waiting.events.len(), 1, "dropped events are forgotten");
    }
}
