//! The settings for how long a node remembers deletions.

use grapevine_model::CheckpointRetention;

/// The limits of time and space for remembered deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TombstoneRetention {
    /// The time for which positions are valid and checkpoints are kept.
    pub checkpoints: CheckpointRetention,
    /// The maximum size in bytes of remembered deletions. Above this limit, the oldest are
    /// forgotten sooner.
    pub max_bytes: u64,
}

impl Default for TombstoneRetention {
    /// 30 days, 1 GiB.
    fn default() -> Self {
        Self {
            checkpoints: CheckpointRetention {
                position_ttl_ms: 30 * 24 * 60 * 60 * 1_000,
                period_ms: 10_000,
            },
            max_bytes: 1_024 * 1_024 * 1_024,
        }
    }
}
