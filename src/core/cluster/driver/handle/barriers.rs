//! Finds out whether all members have the writes that a caller waits for.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use grapevine_sync::engine::{Barrier, BarrierStatus, Event};

use crate::driver::{
    control::ControlSender,
    event_loop::EventLoop,
    guards::{Guard, Guards},
    store_view::StoreView,
};

/// Polls the members, and checks their reports against a [`Barrier`].
#[derive(Clone)]
pub struct Barriers {
    pub(super) control: ControlSender,
    pub(super) last_poll: Arc<AtomicU64>,
    pub(super) polls: Guards,
}

impl Barriers {
    /// Asks all members for new reports, until the guard is dropped. Returns the number of the
    /// poll, for a [`Barrier`].
    pub fn poll(&self) -> (u64, Guard) {
        let number = self.last_poll.fetch_add(1, Ordering::SeqCst) + 1;
        (number, self.polls.enter())
    }

    /// Advances `barrier` by the newest reports. Returns `None` once the driver has stopped.
    pub async fn check(&self, mut barrier: Barrier) -> Option<(Barrier, BarrierStatus)> {
        let check = move |event_loop: &mut EventLoop| {
            let EventLoop { engine, shared, .. } = event_loop;
            let view = StoreView::new(shared);
            let status = engine.check_barrier(&mut barrier, &view, shared.clock.now());
            for peer in &status.probes {
                event_loop.step(Event::Probe(*peer));
            }
            Some((barrier, status))
        };
        self.control.request(check).await
    }
}
