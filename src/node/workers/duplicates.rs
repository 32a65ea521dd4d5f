//! Cancels the stale duplicates of offline edits as soon as a merge has brought them together:
//! see [`cancel_duplicates`].
//!
//! Users can see a stale duplicate, so a node does not wait for another one to do the work.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use grapevine_model::{ExpiryRow, offline_edit::cancel_duplicates};
use grapevine_store::{Store, StoreError};

use super::{
    expiry::DueRowScan,
    worker::{Worker, write},
};

/// The shortest time between two reads of the index.
const MIN_PERIOD: Duration = Duration::from_millis(100);
/// The pause after a failed write, such as on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The loop that cancels stale duplicates. It sleeps while the data of users does not change.
pub(crate) struct DuplicateWorker {
    store: Store,
    /// The last commit that changed data of users before the last successful round.
    checked: AtomicU64,
}

impl DuplicateWorker {
    pub(crate) const fn new(store: Store) -> Self {
        let checked = AtomicU64::new(u64::MAX);
        Self { store, checked }
    }

    async fn cancel_all(&self) -> Result<(), StoreError> {
        let mut scan = DueRowScan(vec![ExpiryRow::duplicates()]);
        while let Some(rows) = scan.next(&self.store).await? {
            let writes = rows.into_iter().map(|row| {
                let collection = row.id.collection();
                write(&self.store, row.id, move |edit| {
                    cancel_duplicates(collection, edit.entity, edit.dot)
                })
            });
            for result in join_all(writes).await {
                result?;
            }
        }
        Ok(())
    }
}

impl Worker for DuplicateWorker {
    fn period(&self) -> Duration {
        MIN_PERIOD
    }

    async fn wait_for_work(&self) {
        tokio::time::sleep(self.period()).await;
        let checked = self.checked.load(Ordering::Relaxed);
        self.store
            .wait_for(|snapshot| snapshot.changed() != checked)
            .await;
    }

    fn failure(&self) -> &'static str {
        "cannot cancel duplicates of offline edits"
    }

    async fn round(&self) -> Result<(), StoreError> {
        let commit = self.store.snapshot().changed();
        let result = self.cancel_all().await;
        match result {
            Ok(()) => self.checked.store(commit, Ordering::Relaxed),
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
        result
    }
}
