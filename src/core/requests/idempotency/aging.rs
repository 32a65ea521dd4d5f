//! Measures the age of undated records by the running time of this node.
//!
//! A request is at least as old as the copy of its record here, whatever any clock shows. A restart
//! begins the measurement again, which only delays deletions.

use std::{
    fmt::Debug,
    sync::Arc,
    time::{Duration, Instant},
};

use grapevine_model::Cut;
use grapevine_store::State;

/// Two cuts of the store. A write is in the older one after one to two lifetimes of a key.
#[derive(Debug, Default)]
pub(super) struct Aging {
    aged: Arc<Cut>,
    /// The next value of `aged`, with the time at which it is due.
    next: Option<(Cut, Instant)>,
}

impl Aging {
    /// Returns writes that this node has had for `lifetime`, and the time until more follow.
    pub(super) fn advance(&mut self, state: &State, lifetime: Duration) -> (Arc<Cut>, Duration) {
        let now = Instant::now();
        if let Some((cut, _)) = self.next.take_if(|(_, due)| *due <= now) {
            self.aged = Arc::new(cut);
        }
        let (_, due) = self
            .next
            .get_or_insert_with(|| (state.cut(), now + lifetime));
        (Arc::clone(&self.aged), due.duration_since(now))
    }
}
