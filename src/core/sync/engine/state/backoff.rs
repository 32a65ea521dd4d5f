//! The pauses of transfers whose data the store has refused. Without them, a node with a full disk
//! would download the same pages again and again.

use std::collections::BTreeMap;

use grapevine_model::{PartitionId, PartitionSet};

/// The shortest and the longest pause after a repeated failure, in milliseconds.
const PAUSE_MS: (u64, u64) = (1_000, 300_000);
/// The same while the store has no space. It still takes a page that has only deletions.
const NO_SPACE_PAUSE_MS: (u64, u64) = (60_000, 3_600_000);

/// The pauses of all partitions.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    partitions: BTreeMap<PartitionId, Pause>,
    /// The pause of all user data, until the store has space again.
    no_space: Option<Pause>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Pause {
    length_ms: u64,
    until_ms: u64,
}

impl Pause {
    /// Begins a pause of twice the length. Failures during a pause are those of earlier transfers.
    fn double(&mut self, now_ms: u64, (min_ms, max_ms): (u64, u64)) {
        if now_ms >= self.until_ms {
            self.length_ms = (2 * self.length_ms).clamp(min_ms, max_ms);
            self.until_ms = now_ms + self.length_ms;
        }
    }
}

impl Backoff {
    pub(crate) fn record_failure(&mut self, partition: PartitionId, now_ms: u64, has_space: bool) {
        if !has_space {
            self.no_space
                .get_or_insert_default()
                .double(now_ms, NO_SPACE_PAUSE_MS);
        }
        // The first failure of a partition causes no pause.
        let pause = self.partitions.entry(partition);
        pause
            .and_modify(|pause| pause.double(now_ms, PAUSE_MS))
            .or_default();
    }

    pub(crate) fn record_success(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    pub(crate) const fn waits_for_space(&self) -> bool {
        self.no_space.is_some()
    }

    pub(crate) fn is_paused(&self, partition: PartitionId, now_ms: u64) -> bool {
        let shared = self
            .no_space
            .iter()
            .filter(|_| PartitionSet::USER.contains(partition));
        let mut pauses = shared.chain(self.partitions.get(&partition));
        pauses.any(|pause| now_ms < pause.until_ms)
    }
}
