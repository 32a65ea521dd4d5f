//! Recovery: writes data of a backup into a running cluster.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The maximum number of keys in each list of a [`RecoveryReport`].
pub const MAX_RECOVERY_KEYS: usize = 10_000;

/// The scope and the mode of a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryOptions {
    /// The names of the collections; empty for all collections of users.
    pub collections: Vec<String>,
    /// Only the keys that begin with this text.
    pub prefix: String,
    /// If true, replaces values that differ from the backup.
    pub overwrite: bool,
    /// If true, reports the result without writing.
    pub dry_run: bool,
    /// If true, a node with a cluster secret also accepts a file without a seal.
    pub foreign: bool,
}

/// The outcome of a recovery for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryOutcome {
    /// The key, or a field of the map, was missing and is written.
    Recovered,
    /// The value differed from the backup, and is replaced.
    Overwritten,
    /// The key already has the value of the backup.
    Unchanged,
    /// The value differs from the backup, and stays.
    Kept,
    /// Skipped: the deadline has passed, or the topic does not keep such an old message.
    Expired,
    /// Skipped: the key is bound to a lease, and only its holder can write it.
    Fenced,
    /// Skipped: this node cannot count so far. Another node, or a restarted one, can.
    Overflow,
}

/// A key and what a recovery does with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryKey {
    /// The name of the collection.
    pub collection: String,
    /// The key. For a message it is `topic/id`, and for a member of a set it is that of the set.
    pub key: String,
    /// The outcome for this key.
    pub outcome: RecoveryOutcome,
}

/// The number of keys with each outcome. Each message and each member of a set counts as one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryCounts {
    /// Keys that were missing.
    pub recovered: u64,
    /// Keys whose values were replaced.
    pub overwritten: u64,
    /// Keys that already had the value of the backup.
    pub unchanged: u64,
    /// Keys that keep a value that differs from the backup.
    pub kept: u64,
    /// Keys that cannot be recovered, such as expired and fenced ones.
    pub skipped: u64,
}

/// The result of a recovery, or what it would be after a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryReport {
    /// The number of keys with each outcome.
    pub counts: RecoveryCounts,
    /// The first 10,000 keys that were recovered, overwritten or kept.
    pub differing: Vec<RecoveryKey>,
    /// The first 10,000 skipped keys.
    pub skipped: Vec<RecoveryKey>,
}

impl std::ops::AddAssign for RecoveryCounts {
    fn add_assign(&mut self, other: Self) {
        self.recovered += other.recovered;
        self.overwritten += other.overwritten;
        self.unchanged += other.unchanged;
        self.kept += other.kept;
        self.skipped += other.skipped;
    }
}
