//! The quotas that admins have set, in memory.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{Arc, Mutex},
};

use grapevine_model::{Collection, PartitionId, PrefixIndex, UserRule};
use grapevine_store::{Listing, Snapshot, StoreError};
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
            let mut overrides = Overrides {
                digest,
                ..Overrides::default()
            };
            let listing = Listing::new(Collection::Tokens, UserRule::Quota.key_prefix(), None);
            // One damaged quota must not stop the writes of all users.
            snapshot
                .without_damaged()
                .list(&listing, &mut |id, entity| {
                    if let Some(prefix) = UserRule::Quota.subject(&id)
                        && let Some(bytes) = UserRule::read(&entity)
                    {
                        overrides.index.insert(prefix);
                        overrides.bytes.insert(prefix.to_owned(), bytes);
                    }
                    ControlFlow::Continue(())
                })?;
            *cached = Arc::new(overrides);
        }
        Ok(Arc::clone(&cached))
    }
}
