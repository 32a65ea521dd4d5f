//! Guards: tell the event loop that some work of a caller is going on, for as long as they exist.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// Counts the guards of one kind of work. All clones share the count.
#[derive(Clone, Debug, Default)]
pub(super) struct Guards(Arc<AtomicUsize>);

impl Guards {
    pub(super) fn enter(&self) -> Guard {
        self.0.fetch_add(1, Ordering::SeqCst);
        Guard(Arc::clone(&self.0))
    }

    pub(super) fn any(&self) -> bool {
        self.0.load(Ordering::SeqCst) > 0
    }
}

/// The work ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct Guard(Arc<AtomicUsize>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
