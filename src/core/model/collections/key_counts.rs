//! The numbers of keys in a partition. Key-values, maps, sets and counters share one key space.

use serde::{Deserialize, Serialize};

use crate::Collection;

/// The collections whose entities are keys, in the order in which they are listed.
pub const KEY_COLLECTIONS: [Collection; 4] = [
    Collection::Kv,
    Collection::Maps,
    Collection::Sets,
    Collection::Counters,
];

/// The keys with a visible entity. Expired ones count until they are cleaned up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCounts {
    /// The number for each of [`KEY_COLLECTIONS`].
    pub by_collection: [u64; KEY_COLLECTIONS.len()],
    /// The number of all keys. A key that several collections have counts once.
    pub distinct: u64,
}
