//! The name of an eviction, as the member list and bundles record it.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::Timestamp;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// One eviction of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EvictionId {
    /// The store that evicted it.
    pub by: Uuid,
    /// Distinguishes several evictions of one store. A store rejoins because of the evictions that
    /// it knows of. If another member evicted it again without knowing of its return, it rejoins
    /// once more. The mark is the timestamp of the eviction.
    pub mark: u64,
}

impl EvictionId {
    /// Returns when the eviction was made.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        Timestamp::from_u64(self.mark)
    }
}

/// The evicted stores that have not rejoined yet, each with its evictions.
pub type EvictedStores = BTreeMap<Uuid, BTreeSet<EvictionId>>;
