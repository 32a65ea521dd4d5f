//! Background work, of the core and of features. The node starts and stops it.

use std::time::Duration;

use grapevine_store::{StoreError, run_blocking};

/// A task that runs again and again, with a pause before each round.
pub trait Worker: Send + Sync + 'static {
    /// The pause before each round.
    fn period(&self) -> Duration;

    /// Waits before a round.
    fn wait_for_work(&self) -> impl Future<Output = ()> + Send {
        tokio::time::sleep(self.period())
    }

    /// The log message for a failed round.
    fn failure(&self) -> &'static str;

    /// Runs one round.
    fn round(&self) -> impl Future<Output = Result<(), StoreError>> + Send;
}

/// Reads the store on a thread for blocking work.
pub async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    run_blocking(read).await.unwrap_or(Err(StoreError::Closed))
}
