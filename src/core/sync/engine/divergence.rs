//! Tracks complete partitions that differ from a peer's copy although both have the same writes,
//! and when to repair them.
//!
//! If no node and no disk is faulty, this happens only in one case, and only for a short time: a
//! member was restored from an earlier state, or came back after an eviction. Then it meets a
//! member that has not yet garbage-collected what others have collected.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use super::{Divergence, EngineCommand, Now, step::Step};

/// The wait before the first retry of a repair, in milliseconds. It doubles with each retry.
pub(crate) const MIN_REPAIR_RETRY_MS: u64 = 1_000;

/// The longest wait before a retry of a repair, in milliseconds.
pub(crate) const MAX_REPAIR_RETRY_MS: u64 = 600_000;

#[derive(Debug)]
#[expect(
    clippy::struct_field_names,
    reason = "units come last, and all of these are times"
)]
struct Alarm {
    since_ms: u64,
    /// The time of the next repair.
    due_ms: u64,
    delay_ms: u64,
}

/// The differing partitions; at most one entry for each partition of each peer that is up.
#[derive(Debug, Default)]
pub(super) struct Divergences(BTreeMap<(ReplicaId, PartitionId), Alarm>);

impl Divergences {
    /// Records that the copies differ. Reports it if it is new.
    pub(super) fn differ(&mut self, step: &mut Step<'_>, peer: ReplicaId, partition: PartitionId) {
        let now_ms = step.now.monotonic_ms;
        self.0.entry((peer, partition)).or_insert_with(|| {
            step.commands.push(EngineCommand::Diverged(peer, partition));
            Alarm {
                since_ms: now_ms,
                due_ms: now_ms,
                delay_ms: MIN_REPAIR_RETRY_MS,
            }
        });
    }

    /// Returns the partition of `peer` whose repair has been due for longest, if there is one, and
    /// schedules the next attempt. If a repair was tried before, the divergence is reported again.
    pub(super) fn due(&mut self, step: &mut Step<'_>, peer: ReplicaId) -> Option<PartitionId> {
        let now_ms = step.now.monotonic_ms;
        let of_peer = self
            .0
            .iter_mut()
            .filter(|((replica, _), _)| *replica == peer);
        let (at, alarm) = of_peer.min_by_key(|(_, alarm)| alarm.due_ms)?;
        if now_ms < alarm.due_ms {
            return None;
        }
        if alarm.delay_ms > MIN_REPAIR_RETRY_MS {
            step.commands.push(EngineCommand::Diverged(peer, at.1));
        }
        alarm.due_ms = now_ms.saturating_add(alarm.delay_ms);
        alarm.delay_ms = alarm.delay_ms.saturating_mul(2).min(MAX_REPAIR_RETRY_MS);
        Some(at.1)
    }

    /// Records that the copies are equal again.
    pub(super) fn agree(&mut self, peer: ReplicaId, partition: PartitionId) {
        self.0.remove(&(peer, partition));
    }

    pub(super) fn forget_peer(&mut self, peer: ReplicaId) {
        self.0.retain(|(replica, _), _| *replica != peer);
    }

    /// Forgets the partitions that are no longer compared with a peer.
    pub(super) fn retain(&mut self, peer: ReplicaId, scope: PartitionSet) {
        (self.0).retain(|(replica, partition), _| *replica != peer || scope.contains(*partition));
    }

    pub(super) fn list(&self, now: Now) -> Vec<Divergence> {
        let to_divergence =
            |((peer, partition), alarm): (&(ReplicaId, PartitionId), &Alarm)| Divergence {
                peer: *peer,
                partition: *partition,
                lasted_ms: now.monotonic_ms.saturating_sub(alarm.since_ms),
            };
        self.0.iter().map(to_divergence).collect()
    }
}
