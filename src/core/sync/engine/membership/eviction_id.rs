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
    /// once more. The highest bit says if the eviction is binding, and the rest is its timestamp.
    pub mark: u64,
}

impl EvictionId {
    const BINDING: u64 = 1 << 63;

    /// Names an eviction by an operator or by a majority of the hubs.
    #[must_use]
    pub const fn binding(by: Uuid, time: Timestamp) -> Self {
        let mark = time.as_u64() | Self::BINDING;
        Self { by, mark }
    }

    /// Returns false for an eviction of release 0.3.0 or earlier, which any node could make.
    #[must_use]
    pub const fn is_binding(&self) -> bool {
        self.mark & Self::BINDING != 0
    }

    /// Returns when the eviction was made.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        Timestamp::from_u64(self.mark & !Self::BINDING)
    }
}

/// The evicted stores that have not rejoined yet, each with its evictions.
pub type EvictedStores = BTreeMap<Uuid, BTreeSet<EvictionId>>;
