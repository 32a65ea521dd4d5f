//! Finds out whether all members have the writes that a caller waits for.

use std::sync::Arc;

use grapevine_sync::engine::{Barrier, BarrierStatus, Event};

use crate::driver::{
    control::ControlSender, executor::Executor, guards::Guard, polls::Polls, store_view::StoreView,
};

/// Polls the members, and checks their reports against a [`Barrier`].
#[derive(Clone)]
pub struct Barriers {
    pub(super) control: ControlSender,
    pub(super) polls: Arc<Polls>,
}

impl Barriers {
    /// Asks all members for new reports, until the guard is dropped. Returns the number of the
    /// poll, for a [`Barrier`].
    pub fn poll(&self) -> (u64, Guard) {
        self.polls.begin()
    }

    /// Advances `barrier` by the newest reports. Returns `None` once the driver has stopped.
    pub async fn check(&self, mut barrier: Barrier) -> Option<(Barrier, BarrierStatus)> {
        let check = move |executor: &mut Executor| {
            let Executor { engine, shared, .. } = executor;
            let view = StoreView::new(shared);
            let status = engine.check_barrier(&mut barrier, &view, shared.clock.now());
            for peer in &status.probes {
                executor.step(Event::Probe(*peer));
            }
            Some((barrier, status))
        };
        self.control.request(check).await
    }
}
