//! The condition of a running node: whether it is fit to serve as a replica.

use serde::{Deserialize, Serialize};

/// The health that a node reports to peers. The variants are in the order in which coordinators
/// prefer replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Condition {
    /// It stores writes, and has caught up with its peers.
    Healthy,
    /// It was told to stop, and finishes its requests.
    Stopping,
    /// It has just started, or its disk has just recovered, so it may lack writes.
    CatchingUp,
    /// Its disk has space only for deletions.
    DiskFull,
    /// Its disk takes seconds for a write, or does not respond.
    DiskStalled,
    /// Its disk returns errors.
    DiskFailed,
}

impl Condition {
    /// Returns the name in the API and in the metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Stopping => "stopping",
            Self::CatchingUp => "catching_up",
            Self::DiskFull => "disk_full",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFailed => "disk_failed",
        }
    }

    /// Returns true if the node stores new values.
    #[must_use]
    pub fn is_writable(self) -> bool {
        self < Self::DiskFull
    }

    /// Returns true if the node stores at least deletions and the data of the system.
    #[must_use]
    pub fn can_commit(self) -> bool {
        self <= Self::DiskFull
    }
}
