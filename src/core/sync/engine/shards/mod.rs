//! Sharding: with a layout, a node has only some partitions of user data, and partitions move.
//!
//! `scope` decides which partitions two nodes exchange, and `announcements` who gets which report.
//! `bootstrap` copies the partitions that this node owns and lacks. `release` drops those that it
//! has and does not own, and `confirmation` is the owner's side of that. Both wait for a pull of
//! `barrier`. `docs/design/sharding.md` has the protocol, and `docs/design/invariants.md` the
//! invariants 13 to 21.
//!
//! Invariant: the layout and the presence of partitions come from the store. So this node acts on,
//! and reports, only what is durable.

mod announcements;
mod barrier;
mod bootstrap;
mod confirmation;
mod release;
mod scope;

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{Claim, Op, PartitionId, PartitionSet, StoredLayout, Transition};
use uuid::Uuid;

use super::{Engine, state::tickets::Purpose, step::Step, view::is_blank};
use crate::ShardStatus;

/// No bootstrap or purge begins for this long after the store refused one, in milliseconds.
const MOVE_RETRY_MS: u64 = 5_000;

impl Engine {
    /// Returns the status of this node; `None` without a layout.
    #[must_use]
    pub fn shard_status(&self) -> Option<ShardStatus> {
        self.shards.status()
    }

    /// Returns the last reported status of each other store, also of those that are down.
    #[must_use]
    pub fn shard_statuses(&self) -> BTreeMap<Uuid, ShardStatus> {
        let mut reports: Vec<_> = self
            .reports
            .stored
            .values()
            .map(|stored| &stored.report)
            .collect();
        reports.retain(|report| report.store != self.config.store);
        reports.sort_by_key(|report| (self.peers.is_up(report.origin), report.serial));
        let statuses = reports.into_iter();
        let statuses =
            statuses.filter_map(|report| Some((report.store, report.shards.as_ref()?.status)));
        statuses.collect()
    }

    /// Returns a number that rises whenever a status changes, or a peer comes or goes.
    #[must_use]
    pub const fn shards_version(&self) -> u64 {
        self.shards.version
    }

    pub(super) fn change_layout(&mut self, step: &mut Step<'_>, stored: Option<Arc<StoredLayout>>) {
        let layout = stored.as_ref().map(|stored| Arc::clone(&stored.layout));
        self.shards.layout = stored;
        self.shards.owned.clear();
        for partition in PartitionSet::USER.iter() {
            for owner in layout.iter().flat_map(|layout| layout.owners(partition)) {
                let owned = self.shards.owned.entry(owner.store).or_default();
                owned.insert(partition);
            }
            self.pulls.forget_interrupted(partition);
            self.forget_interrupted_rejoin(partition);
        }
        self.cancel_releases(PartitionSet::ALL);
        self.shards.postponed.clear();
        self.shards.confirmations.clear();
        self.shards.record_change();
        let peers = self.peers.all_up();
        for peer in &peers {
            self.change_scope(*peer, true);
        }
        let is_outside = layout.is_some_and(|layout| layout.member(self.config.store).is_none());
        // A new node may have stopped after it stored the layout, and before it dropped anything.
        let is_new = self.shards.inventory.present.includes(PartitionSet::USER)
            && PartitionSet::USER
                .iter()
                .all(|partition| is_blank(step.view, partition));
        if (self.shards.was_unsharded || is_new) && is_outside {
            self.release_empty(step);
        }
        self.announce(step, &peers);
    }

    /// Lets all moves go on, if one may be able to. Each step with a layout ends so.
    pub(super) fn move_partitions(&mut self, step: &mut Step<'_>) {
        // Before the member list is read, any store may be evicted.
        let is_due = std::mem::take(&mut self.shards.is_due);
        if !is_due || !self.gc.has_member_list() {
            return;
        }
        self.advance_confirmations(step);
        self.resume_after_horizons(step);
        self.advance_releases(step);
        self.advance_bootstraps(step);
        self.complete_partial(step);
        self.purge(step);
        self.rejoin_unshared(step);
        self.start_transfers(step);
    }

    /// Forgets all that depends on the connection to a peer (invariant 15).
    pub(super) fn forget_moves(&mut self, peer: ReplicaId) {
        (self.shards.confirmations).retain(|(releaser, _), _| *releaser != peer);
        for release in self.shards.releases.values_mut() {
            release.request = None;
        }
        self.shards.record_change();
    }

    fn commit_transition(
        &mut self,
        step: &mut Step<'_>,
        partition: PartitionId,
        transition: Transition,
    ) {
        self.shards.committing.insert(partition);
        let op = Op::from_claim(partition, Claim::Transition(transition));
        self.apply(step, Purpose::Transition, op, Timestamp::ZERO);
    }

    /// Handles the end of a transition. The store shows its result.
    pub(super) fn end_transition(&mut self, partition: PartitionId) {
        self.shards.committing.remove(partition);
        self.cancel_releases(partition.into());
        self.shards.wake();
    }

    /// Pauses the moves after the store refused a step of one.
    pub(super) const fn delay_moves(&mut self, step: &Step<'_>) {
        self.shards.retry_ms = step.now.monotonic_ms.saturating_add(MOVE_RETRY_MS);
    }

    /// Deletes more rows of a released partition, one operation at a time. A partition that waits
    /// for its bootstrap goes first.
    fn purge(&mut self, step: &mut Step<'_>) {
        let deleting = self.shards.inventory.deleting;
        let is_running = !deleting.intersection(self.shards.committing).is_empty();
        if deleting.is_empty() || is_running || step.now.monotonic_ms < self.shards.retry_ms {
            return;
        }
        let urgent = deleting.intersection(self.shards.owned_by(self.config.store));
        if let Some(partition) = urgent.iter().chain(deleting.iter()).next() {
            self.commit_transition(step, partition, Transition::Purge);
        }
    }
}
