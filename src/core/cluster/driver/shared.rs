//! The parts that all subjects of a driver use. A subject keeps its own state in its own type.

use std::sync::{Arc, Mutex, MutexGuard};

use grapevine_store::{Snapshot, Store, StoreError, run_blocking};
use grapevine_util::{clock::AdjustableClock, warnings::Warnings};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{DriverConfig, DriverTotals, clock::ClockMonitor, guards::Guards, local::LocalNode};
use crate::mutex::lock;

/// This node with its store and its clock, the counters, and the tasks.
pub(super) struct Shared {
    pub(super) config: DriverConfig,
    pub(super) local: LocalNode,
    pub(super) store: Store,
    /// The running imports of bundles. They belong to each view of the store.
    pub(super) imports: Guards,
    pub(super) clock: Arc<ClockMonitor>,
    /// The links count their traffic themselves.
    counters: Mutex<DriverTotals>,
    pub(super) warnings: Warnings,
    /// Cancelled when no new links and no new work may begin.
    pub(super) stopping: CancellationToken,
    /// Cancelled when the event loop has sent its last message.
    pub(super) stopped: CancellationToken,
    /// All tasks of the driver.
    pub(super) tasks: TaskTracker,
}

impl Shared {
    pub(super) fn new(config: DriverConfig, store: Store, wall: Arc<AdjustableClock>) -> Self {
        let clock = Arc::new(ClockMonitor::new(&config, store.clone(), wall));
        Self {
            local: LocalNode::new(config.local.clone(), store.clone(), Arc::clone(&clock)),
            config,
            store,
            imports: Guards::default(),
            clock,
            counters: Mutex::default(),
            warnings: Warnings::default(),
            stopping: CancellationToken::new(),
            stopped: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }
    }

    pub(super) fn counters(&self) -> MutexGuard<'_, DriverTotals> {
        lock(&self.counters)
    }

    /// Reads from a new snapshot, on a thread that may block.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Snapshot) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let store = self.store.clone();
        let read = run_blocking(move || read(&store.snapshot()));
        read.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Logs a warning, unless the same one was logged recently.
    pub(super) fn warn(&self, warning: &str) {
        if self.warnings.is_due(warning) {
            tracing::warn!("{warning}");
        }
    }
}
