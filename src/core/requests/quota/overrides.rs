//! The quotas that admins have set, in memory.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::{Arc, Mutex},
};

use grapevine_access::user_rules;
use grapevine_model::{PartitionId, PrefixIndex, UserRule};
use grapevine_store::{Snapshot, StoreError};
use grapevine_util::mutex::lock;

/// The quotas of one snapshot.
#[derive(Debug, Default)]
pub(super) struct Overrides {
    /// The digest of the partition of the access tokens.
    digest: u128,
    pub(super) bytes: BTreeMap<String, u64>,
    pub(super) index: PrefixIndex,
}

/// Reads the quotas again only after their partition has changed.
#[derive(Debug, Default)]
pub(crate) struct OverrideCache(Mutex<Arc<Overrides>>);

impl OverrideCache {
    pub(super) fn get(&self, snapshot: &Snapshot) -> Result<Arc<Overrides>, StoreError> {
        let digest = snapshot.state().partition(PartitionId::tokens()).digest;
        let mut cached = lock(&self.0);
        if cached.digest != digest {
            // One damaged quota must not stop the writes of all users.
            let bytes = user_rules(&snapshot.without_damaged(), UserRule::Quota)?;
            let index = bytes.keys().collect();
            *cached = Arc::new(Overrides {
                digest,
                bytes,
                index,
            });
        }
        Ok(Arc::clone(&cached))
    }
}
