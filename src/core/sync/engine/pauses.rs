//! The pauses of transfers whose data the store has refused. Without them, a node with a full disk
//! would download the same pages again and again.

use std::{collections::BTreeMap, time::Duration};

use grapevine_model::PartitionId;
use grapevine_util::backoff::Backoff;

/// The pauses after a repeated failure.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));
/// The pauses while the store has no space. Each pull then still brings the new deletions.
const NO_SPACE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_mins(15));

/// The pauses of all partitions.
#[derive(Debug, Default)]
pub(crate) struct TransferPauses {
    partitions: BTreeMap<PartitionId, Pause>,
    /// True if a pause ends early when the store has space again.
    waits_for_space: bool,
}

#[derive(Debug)]
struct Pause {
    backoff: Backoff,
    until: Duration,
}

impl Pause {
    const fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            until: Duration::ZERO,
        }
    }

    fn is_active(&self, now_ms: u64) -> bool {
        Duration::from_millis(now_ms) < self.until
    }

    /// Begins the next, longer pause. Failures during a pause are those of earlier transfers.
    fn begin(&mut self, now_ms: u64) {
        if !self.is_active(now_ms) {
            self.until = Duration::from_millis(now_ms) + self.backoff.next_delay();
        }
    }
}

impl TransferPauses {
    pub(crate) fn record_failure(&mut self, partition: PartitionId, now_ms: u64, has_space: bool) {
        if !has_space {
            self.waits_for_space = true;
            self.partitions
                .entry(partition)
                .or_insert(Pause::new(NO_SPACE_BACKOFF));
        }
        // With space, the first failure of a partition causes no pause.
        self.partitions
            .entry(partition)
            .and_modify(|pause| pause.begin(now_ms))
            .or_insert(Pause::new(BACKOFF));
    }

    pub(crate) fn record_success(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    /// Returns true if the last transfer of the partition has failed.
    pub(crate) fn has_failed(&self, partition: PartitionId) -> bool {
        self.partitions.contains_key(&partition)
    }

    pub(crate) const fn waits_for_space(&self) -> bool {
        self.waits_for_space
    }

    pub(crate) fn is_paused(&self, partition: PartitionId, now_ms: u64) -> bool {
        self.partitions
            .get(&partition)
            .is_some_and(|pause| pause.is_active(now_ms))
    }
}
