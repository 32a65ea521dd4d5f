//! Polls: requests to all members for new reports. The engine and the layers above begin them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::guards::{Guard, Guards};

/// Numbers the polls, and knows whether the newest one is still needed.
pub(super) struct Polls {
    last: AtomicU64,
    /// The callers that wait for a poll.
    callers: Guards,
    /// True if the engine has asked for a poll since the last tick.
    is_requested: AtomicBool,
}

impl Polls {
    /// `boots` counts the starts of the store.
    pub(super) fn new(boots: u64) -> Self {
        Self {
            // An incarnation can outlive a process. Responses to its earlier polls must not count.
            last: AtomicU64::new(boots << u32::BITS),
            callers: Guards::default(),
            is_requested: AtomicBool::new(false),
        }
    }

    /// Begins a poll that is due until the guard is dropped. Returns its number.
    pub(super) fn begin(&self) -> (u64, Guard) {
        let number = self.last.fetch_add(1, Ordering::SeqCst) + 1;
        (number, self.callers.enter())
    }

    /// Begins a poll that is due at the next tick only.
    pub(super) fn request(&self) {
        self.last.fetch_add(1, Ordering::SeqCst);
        self.is_requested.store(true, Ordering::SeqCst);
    }

    /// Returns the number of the poll that is due at this tick.
    pub(super) fn take_due(&self) -> Option<u64> {
        let is_due = self.is_requested.swap(false, Ordering::SeqCst) || self.callers.any();
        is_due.then(|| self.last.load(Ordering::SeqCst))
    }
}
