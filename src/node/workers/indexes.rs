//! Builds the indexes that the schemas name, and drops the others.

use std::time::Duration;

use grapevine_store::{Store, StoreError};

use super::worker::Worker;

/// The worker polls, because a wake-up after each commit would slow down all writes.
const PERIOD: Duration = Duration::from_millis(250);

/// The loop that runs the steps of the indexes. An idle round reads no row.
pub(crate) struct IndexWorker(pub(crate) Store);

impl Worker for IndexWorker {
    fn period(&self) -> Duration {
        PERIOD
    }

    fn failure(&self) -> &'static str {
        "cannot update the indexes of fields"
    }

    async fn round(&self) -> Result<(), StoreError> {
        loop {
            match self.0.update_indexes().await {
                Ok(true) => {}
                Err(error) if self.0.write_fault().is_none() => return Err(error),
                // The store reports a fault of its disk itself.
                Ok(false) | Err(_) => return Ok(()),
            }
        }
    }
}
