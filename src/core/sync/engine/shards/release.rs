//! Releases: this node drops a partition that it has and does not own.
//!
//! A release begins when all owners are connected and have the partition. From then on this node
//! takes no data of it, and its report tells coordinators to write elsewhere. It asks every owner
//! to confirm. If the partition changes nevertheless, it asks again.
//!
//! Invariants: every owner confirms, under our layout, on a connection that is still open (15). The
//! store releases only the state that was confirmed (17). An evicted store releases nothing (20).

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{LayoutId, PartitionId, PartitionSet, ReleaseCondition, Transition};
use uuid::Uuid;

use crate::{
    Message,
    engine::{
        Engine,
        peers::peer::PullReason,
        state::shards::{ConfirmationRequest, Release},
        step::Step,
        view::is_blank,
    },
};

/// Maximum number of releases that wait for confirmations.
const MAX_RELEASES: usize = 64;

/// A release ends without its confirmations after this time, in milliseconds.
const CONFIRMED_WITHIN_MS: u64 = 10_000;

/// The pause after a release that has failed, in milliseconds.
const RELEASE_RETRY_MS: u64 = 1_000;

/// The connected owners that can confirm, by store.
type Owners = BTreeMap<Uuid, ReplicaId>;

impl Engine {
    /// Drops the partitions without data. The node is new, so no owner depends on it.
    pub(super) fn release_empty(&mut self, step: &mut Step<'_>) {
        for partition in PartitionSet::USER.iter() {
            if self.shards.inventory.present.contains(partition) && is_blank(step.view, partition) {
                self.begin_release(step, partition);
                self.commit_release(step, partition);
            }
        }
    }

    pub(super) fn advance_releases(&mut self, step: &mut Step<'_>) {
        let surplus = (self.shards.inventory.present)
            .intersection(PartitionSet::USER)
            .difference(self.shards.owned_by(self.config.store))
            .difference(self.shards.committing);
        if surplus.is_empty() {
            return;
        }
        let (owners, ready) = self.confirming_owners();
        self.cancel_releases(surplus.difference(ready));
        let now_ms = step.now.monotonic_ms;
        self.shards
            .postponed
            .retain(|_, until_ms| now_ms < *until_ms);
        let transferring = self.transferring();
        for partition in surplus.intersection(ready).iter() {
            let may_begin = self.shards.releases.len() < MAX_RELEASES
                && !self.shards.postponed.contains_key(&partition)
                && !transferring.contains(partition)
                && !self.is_rejoining(partition);
            if may_begin && !self.shards.releasing.contains(partition) {
                self.begin_release(step, partition);
            }
            self.advance_release(step, partition, &owners);
        }
    }

    /// Returns the owners that can confirm, and the partitions that all their owners can confirm.
    fn confirming_owners(&self) -> (Owners, PartitionSet) {
        let mut owners = Owners::new();
        if self.is_excluded(self.config.store) {
            return (owners, PartitionSet::EMPTY);
        }
        for replica in self.peers.all_up() {
            let store = self.peers.get(replica).map(|peer| peer.store);
            if let Some(store) = store.filter(|store| !self.is_excluded(*store))
                && self.matching_status(replica).is_some()
            {
                owners.insert(store, replica);
            }
        }
        let mut owned = PartitionSet::EMPTY;
        let mut lacking = PartitionSet::EMPTY;
        for (store, theirs) in &self.shards.owned {
            let status = owners
                .get(store)
                .and_then(|replica| self.matching_status(*replica));
            let present = status.map_or(PartitionSet::EMPTY, |status| status.whole());
            owned = owned.union(*theirs);
            lacking = lacking.union(theirs.difference(present));
        }
        (owners, owned.difference(lacking))
    }

    fn begin_release(&mut self, step: &Step<'_>, partition: PartitionId) {
        let release = Release {
            began_ms: step.now.monotonic_ms,
            request: None,
        };
        self.shards.releases.insert(partition, release);
        self.shards.releasing.insert(partition);
        self.shards.version += 1;
        self.pulls.forget_interrupted(partition);
        self.forget_interrupted_rejoin(partition);
    }

    /// Ends the releases of these partitions. This node takes their data again, if it has them.
    pub(super) fn cancel_releases(&mut self, partitions: PartitionSet) {
        let releasing = self.shards.releasing.difference(partitions);
        if releasing != self.shards.releasing {
            self.shards.releasing = releasing;
            (self.shards.releases).retain(|partition, _| releasing.contains(*partition));
            self.shards.version += 1;
        }
    }

    fn postpone_release(&mut self, step: &Step<'_>, partition: PartitionId) {
        self.cancel_releases(partition.into());
        let until_ms = step.now.monotonic_ms.saturating_add(RELEASE_RETRY_MS);
        self.shards.postponed.insert(partition, until_ms);
    }

    fn advance_release(&mut self, step: &mut Step<'_>, partition: PartitionId, owners: &Owners) {
        let now_ms = step.now.monotonic_ms;
        let Some(began_ms) = self
            .shards
            .releases
            .get(&partition)
            .map(|release| release.began_ms)
        else {
            return;
        };
        if now_ms >= began_ms.saturating_add(CONFIRMED_WITHIN_MS) {
            return self.postpone_release(step, partition);
        }
        if self.is_applying(partition)
            || self.is_repairing(partition)
            || self.gc.is_collecting(partition)
        {
            return;
        }
        let (Some(stored), Some(release)) = (
            &self.shards.layout,
            self.shards.releases.get_mut(&partition),
        ) else {
            return;
        };
        let state = step.view.partition(partition);
        release
            .request
            .take_if(|request| request.steps != state.steps);
        let request = release.request.get_or_insert_with(|| ConfirmationRequest {
            id: self.pulls.next_id(),
            steps: state.steps,
            due_ms: now_ms,
            awaited: stored
                .layout
                .owners(partition)
                .map(|owner| owner.store)
                .collect(),
        });
        if request.awaited.is_empty() || !self.config.rules.waits_for_confirmations {
            return self.commit_release(step, partition);
        }
        if now_ms >= request.due_ms {
            request.due_ms = now_ms + self.config.report_period_ms;
            let message = Message::Confirm {
                release: request.id,
                layout: stored.id,
                partition,
                summary: state.summary(),
            };
            for owner in request.awaited.iter().filter_map(|store| owners.get(store)) {
                step.send(*owner, message.clone());
            }
        }
    }

    /// Releases the partition, if the store still has the state of this step.
    fn commit_release(&mut self, step: &mut Step<'_>, partition: PartitionId) {
        let Some(layout) = self.shards.layout_id() else {
            return;
        };
        let state = step.view.partition(partition);
        let writer = step
            .view
            .replica()
            .filter(|us| state.vector.get(*us) > Seq::ZERO);
        self.shards
            .released_by
            .extend(writer.map(|us| (partition, us)));
        let condition = ReleaseCondition {
            layout,
            steps: state.steps,
        };
        let condition = self.config.rules.rechecks_releases.then_some(condition);
        self.commit_transition(step, partition, Transition::Release(condition));
    }

    /// Handles the response of an owner.
    pub(in crate::engine) fn on_confirmed(
        &mut self,
        step: &Step<'_>,
        sender: ReplicaId,
        (id, layout, partition): (u64, LayoutId, PartitionId),
        is_confirmed: bool,
    ) {
        let is_current =
            self.shards.layout_id() == Some(layout) && !self.shards.committing.contains(partition);
        let release = self.shards.releases.get_mut(&partition);
        let request = release.and_then(|release| release.request.as_mut());
        let (Some(request), Some(peer)) = (
            request.filter(|request| request.id == id && is_current),
            self.peers.up(sender),
        ) else {
            return;
        };
        if is_confirmed {
            request.awaited.remove(&peer.store);
            self.shards.wake();
        } else {
            // This pull shows whether this node has to rejoin first.
            peer.schedule_pull(partition, PullReason::Gap);
            self.postpone_release(step, partition);
        }
    }
}
