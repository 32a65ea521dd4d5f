//! Lets the conditional writes of one client to a record take turns.
//!
//! Without that, only one of many concurrent attempts succeeds, and all others begin again.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use tokio::sync::{Mutex, OwnedMutexGuard};

/// One lock for each record for which writes compete now.
#[derive(Debug, Default)]
pub(crate) struct RecordLocks(Mutex<BTreeMap<String, Weak<Mutex<()>>>>);

impl RecordLocks {
    pub(crate) async fn lock(&self, key: &str) -> OwnedMutexGuard<()> {
        let mut locks = self.0.lock().await;
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(key).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(key.to_owned(), Arc::downgrade(&lock));
        drop(locks);
        lock.lock_owned().await
    }
}
