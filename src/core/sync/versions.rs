//! The versions of the protocol between peers, and the choice of one for a connection.
//!
//! The encoding has no optional fields. So every change of a message, of a call between replicas or
//! of a call about leases needs a new version.

use std::fmt;

/// The newest version of the protocol that this build speaks.
pub const PROTOCOL_VERSION: u8 = 16;

/// The versions that a node speaks, with both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest version.
    pub min: u8,
    /// The newest version.
    pub max: u8,
}

impl VersionRange {
    /// The range of this build.
    pub const SUPPORTED: Self = Self {
        min: 16,
        max: PROTOCOL_VERSION,
    };

    /// Returns the newest version that is in both ranges.
    #[must_use]
    pub fn negotiate(self, other: Self) -> Option<u8> {
        let newest = self.max.min(other.max);
        (newest >= self.min.max(other.min)).then_some(newest)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} to {}", self.min, self.max)
    }
}
