//! Tells the checkpoints how many bytes of deletions count for `remember_deletions_mib`.

use std::{sync::Arc, time::Duration};

use grapevine_service::{Service, TombstoneRetention};
use grapevine_store::StoreError;
use tokio::{sync::Mutex, time::Instant};

use super::worker::Worker;

/// A measurement reads the keys of all deletions. It is repeated when their size has changed by
/// one of this many parts of the limit.
const CHANGE_PARTS: u64 = 16;
/// After a smaller change, it is repeated at this age.
const MAX_AGE: Duration = Duration::from_secs(3_600);

/// The loop that measures the deletions while all of them together exceed the limit.
pub(crate) struct DeletionSpaceWorker {
    service: Arc<Service>,
    retention: TombstoneRetention,
    /// The size of all deletions at the last measurement, and its time.
    last: Mutex<Option<(u64, Instant)>>,
}

impl DeletionSpaceWorker {
    pub(crate) fn new(service: &Arc<Service>, retention: TombstoneRetention) -> Self {
        // Forgetting cannot be undone, so it waits for the first measurement.
        service.local.checkpoints.set_shared_bytes(0);
        Self {
            service: Arc::clone(service),
            retention,
            last: Mutex::default(),
        }
    }
}

impl Worker for DeletionSpaceWorker {
    fn period(&self) -> Duration {
        Duration::from_millis(self.retention.checkpoints.period_ms)
    }

    fn failure(&self) -> &'static str {
        "cannot measure the remembered deletions"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let checkpoints = &self.service.local.checkpoints;
        let total = checkpoints.positions().view().state.remembered_bytes();
        let max_bytes = self.retention.max_bytes;
        let mut last = self.last.lock().await;
        if total <= max_bytes {
            checkpoints.set_shared_bytes(total);
            *last = None;
            return Ok(());
        }
        let is_current = last.is_some_and(|(bytes, time)| {
            let change = total.abs_diff(bytes);
            change == 0 || (change < max_bytes / CHANGE_PARTS && time.elapsed() < MAX_AGE)
        });
        if is_current {
            return Ok(());
        }
        match Box::pin(self.service.quota_usage.shared_deletion_bytes()).await {
            Ok(bytes) => {
                checkpoints.set_shared_bytes(bytes.unwrap_or(total));
                *last = Some((total, Instant::now()));
            }
            Err(error) => tracing::warn!(%error, "{}", self.failure()),
        }
        Ok(())
    }
}
