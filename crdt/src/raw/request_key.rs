//! The direction of a count, and the requests that a counter of version 0.2.0 has in its own row.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::raw::{Timestamp, raw_bytes};

/// The number of bytes that name the request. The other bytes name its writer.
const NAME_BYTES: usize = 14;

/// A request as a counter remembers it: a digest of its idempotency key, and a short digest of the
/// writer that sent it.
///
/// The writer is not part of the name.
///
/// ```
/// use grapevine_crdt::raw::RequestKey;
///
/// let request = RequestKey::new([7; 14], [1; 2]);
/// assert!(request.is_retry_of(&RequestKey::new([7; 14], [2; 2])));
/// assert!(!request.is_retry_of(&RequestKey::new([8; 14], [1; 2])));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestKey(#[serde(with = "raw_bytes")] [u8; 16]);

impl RequestKey {
    /// The request with the digest `name`, sent by the writer with the digest `writer`.
    #[must_use]
    pub fn new(name: [u8; NAME_BYTES], writer: [u8; 2]) -> Self {
        let mut bytes = [0; 16];
        bytes[..NAME_BYTES].copy_from_slice(&name);
        bytes[NAME_BYTES..].copy_from_slice(&writer);
        Self(bytes)
    }

    /// Returns true if both name one request.
    #[must_use]
    pub fn is_retry_of(&self, other: &Self) -> bool {
        self.0[..NAME_BYTES] == other.0[..NAME_BYTES]
    }
}

impl fmt::Debug for RequestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// The direction in which a counter is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Direction {
    /// Up.
    Increment,
    /// Down.
    Decrement,
}

impl Direction {
    /// Returns what a count of `by` in this direction adds to a counter.
    #[must_use]
    pub fn signed(self, by: u64) -> i128 {
        match self {
            Self::Increment => i128::from(by),
            Self::Decrement => -i128::from(by),
        }
    }
}

/// The count of a request with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyedCount {
    /// The direction.
    pub direction: Direction,
    /// The amount.
    pub by: u64,
    /// Until this time, replicas recognize a retry. [`Timestamp::MAX`] if they must always
    /// recognize it.
    pub until: Timestamp,
}
