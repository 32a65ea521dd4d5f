//! Tracks complete partitions that differ from a peer's copy although both have the same writes,
//! and when to repair them.
//!
//! If no node and no disk is faulty, this happens only in one case, and only for a short time: a
//! member was restored from an earlier state, or came back after an eviction. Then it meets a
//! member that has not yet garbage-collected what others have collected.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use crate::engine::{Divergence, EngineCommand, Now, step::Step};

/// The wait before the first retry of a repair, in milliseconds. It doubles with each retry.
pub(crate) const MIN_REPAIR_RETRY_MS: u64 = 1_000;

/// The longest wait before a retry of a repair, in milliseconds.
pub(crate) const MAX_REPAIR_RETRY_MS: u64 = 600_000;

/// The schedule of the attempts to repair one partition from one peer.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// The time of the next attempt.
    due_ms: u64,
    /// The pause after the last attempt; 0 before the first.
    delay_ms: u64,
}

impl Attempts {
    /// Returns true once the third attempt has begun, so that two have failed.
    pub(crate) const fn keeps_failing(&self) -> bool {
        self.delay_ms >= 4 * MIN_REPAIR_RETRY_MS
    }

    /// Returns true if an attempt is due, and then schedules the next one.
    pub(crate) fn begin_if_due(&mut self, now_ms: u64) -> bool {
        if now_ms < self.due_ms {
            return false;
        }
        self.delay_ms = (2 * self.delay_ms).clamp(MIN_REPAIR_RETRY_MS, MAX_REPAIR_RETRY_MS);
        self.due_ms = now_ms.saturating_add(self.delay_ms);
        true
    }
}

#[derive(Debug)]
struct Alarm {
    since_ms: u64,
    attempts: Attempts,
}

/// The differing partitions; at most one entry for each partition of each peer that is up.
#[derive(Debug, Default)]
pub(crate) struct Divergences(BTreeMap<(ReplicaId, PartitionId), Alarm>);

impl Divergences {
    /// Records that the copies differ. Reports it if it is new.
    pub(crate) fn differ(&mut self, step: &mut Step<'_>, peer: ReplicaId, partition: PartitionId) {
        let now_ms = step.now.monotonic_ms;
        self.0.entry((peer, partition)).or_insert_with(|| {
            step.commands.push(EngineCommand::Diverged(peer, partition));
            Alarm {
                since_ms: now_ms,
                attempts: Attempts {
                    due_ms: now_ms,
                    delay_ms: 0,
                },
            }
        });
    }

    /// Returns the partition of `peer` whose repair has been due for longest, if there is one, and
    /// schedules the next attempt. If a repair was tried before, the divergence is reported again.
    pub(crate) fn due(&mut self, step: &mut Step<'_>, peer: ReplicaId) -> Option<PartitionId> {
        let now_ms = step.now.monotonic_ms;
        let of_peer = self
            .0
            .iter_mut()
            .filter(|((replica, _), _)| *replica == peer);
        let (at, alarm) = of_peer.min_by_key(|(_, alarm)| alarm.attempts.due_ms)?;
        if !alarm.attempts.begin_if_due(now_ms) {
            return None;
        }
        if alarm.attempts.delay_ms > MIN_REPAIR_RETRY_MS {
            step.commands.push(EngineCommand::Diverged(peer, at.1));
        }
        Some(at.1)
    }

    /// Records that the copies are equal again.
    pub(crate) fn agree(&mut self, peer: ReplicaId, partition: PartitionId) {
        self.0.remove(&(peer, partition));
    }

    pub(crate) fn has_peer(&self, peer: ReplicaId) -> bool {
        self.0.keys().any(|(replica, _)| *replica == peer)
    }

    pub(crate) fn forget_peer(&mut self, peer: ReplicaId) {
        self.0.retain(|(replica, _), _| *replica != peer);
    }

    /// Forgets the partitions that are no longer compared with a peer.
    pub(crate) fn retain(&mut self, peer: ReplicaId, scope: PartitionSet) {
        (self.0).retain(|(replica, partition), _| *replica != peer || scope.contains(*partition));
    }

    pub(crate) fn list(&self, now: Now) -> Vec<Divergence> {
        let to_divergence =
            |((peer, partition), alarm): (&(ReplicaId, PartitionId), &Alarm)| Divergence {
                peer: *peer,
                partition: *partition,
                lasted_ms: now.monotonic_ms.saturating_sub(alarm.since_ms),
            };
        self.0.iter().map(to_divergence).collect()
    }
}
