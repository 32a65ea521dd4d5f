//! The disk of a simulated node. It keeps only what was synced.

use grapevine_contacts::STORE_HOOKS;
use grapevine_model::{PartitionSet, PartitionState, Presence};
use grapevine_store::{MemoryRows, State, WalEntry, WriteBatch};

/// The number of commits after which the write-ahead log becomes a checkpoint.
const COMMITS_PER_CHECKPOINT: usize = 16;

/// The data that survives a crash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    rows: MemoryRows,
    pub(super) state: State,
    wal: Vec<WalEntry>,
    number: u64,
}

impl Disk {
    /// Returns an empty disk on which only these partitions of user data are present.
    pub(crate) fn new(partitions: PartitionSet) -> Self {
        let mut disk = Self::default();
        for partition in PartitionSet::USER.difference(partitions).iter() {
            let absent = PartitionState {
                presence: Presence::Absent,
                ..PartitionState::default()
            };
            disk.state.set(partition, absent);
        }
        disk
    }

    /// The number of the last commit.
    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn append(&mut self, commit: WalEntry) {
        self.number = commit.number;
        self.wal.push(commit);
    }

    /// Returns the rows and the state after replaying the write-ahead log.
    pub(crate) fn replay(&self) -> (MemoryRows, State) {
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        for commit in &self.wal {
            let commit = commit.clone();
            write_batch
                .replay(commit)
                .expect("rows in memory can be read");
        }
        let (_, changes) = write_batch.finish(0);
        let mut rows = self.rows.clone();
        rows.apply(changes.rows);
        (rows, changes.state)
    }

    pub(super) fn checkpoint_when_long(&mut self) {
        if self.wal.len() >= COMMITS_PER_CHECKPOINT {
            (self.rows, self.state) = self.replay();
            self.wal.clear();
        }
    }
}
