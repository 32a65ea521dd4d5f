//! Finds the [`Condition`] of this node.

use std::time::{Duration, Instant};

use grapevine_model::Condition;
use grapevine_store::Store;

/// The time between two tests of the disk. Only a node with a layout makes them, because only there
/// do the clients of other nodes depend on its disk.
const PROBE_PERIOD: Duration = Duration::from_millis(1_500);

/// Follows the disk of this node through a fault, and through the catch-up after it.
#[derive(Debug, Default)]
pub(crate) struct DiskMonitor {
    /// `None` while all is well.
    condition: Option<Condition>,
    probed_at: Option<Instant>,
}

impl DiskMonitor {
    /// Checks the disk. Returns true if it has just recovered.
    pub(crate) fn update(&mut self, store: &Store, has_caught_up: impl FnOnce() -> bool) -> bool {
        let is_due = self.probed_at.is_none_or(|at| at.elapsed() >= PROBE_PERIOD);
        if is_due && store.snapshot().state().layout().is_some() {
            self.probed_at = Some(Instant::now());
            store.probe_disk();
        }
        let before = self.condition;
        self.condition = match (store.disk_fault(), before) {
            (Some(fault), _) => Some(fault),
            (None, None) => None,
            (None, Some(Condition::CatchingUp)) if has_caught_up() => None,
            (None, Some(_)) => Some(Condition::CatchingUp),
        };
        self.condition != before && self.condition == Some(Condition::CatchingUp)
    }

    /// Returns the condition of a node that would be in `phase` with a good disk.
    pub(crate) fn condition(&self, phase: Condition) -> Condition {
        self.condition.unwrap_or(phase)
    }
}
