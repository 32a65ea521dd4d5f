//! The id of a hint.

use std::fmt::Debug;

use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid};

/// The id of a hint and of its offline edit: a UUID v7 with the time of the write. So hints are
/// ordered by their times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct HintId(pub(super) Uuid);

impl HintId {
    pub(super) fn new(unix_ms: u64) -> Self {
        Self(Builder::from_unix_timestamp_millis(unix_ms, &rand::random()).into_uuid())
    }

    /// Returns the time of the write, in milliseconds since 1970.
    pub(super) const fn unix_ms(self) -> u64 {
        self.0.as_u64_pair().0 >> u16::BITS
    }
}
