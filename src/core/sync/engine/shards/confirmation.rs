//! Confirmations: an owner tells a former owner that it durably has all its data of a partition.
//!
//! Equal vectors prove this only if the former owner has no unclaimed cells (invariant 16 in
//! `docs/design/invariants.md`). In all other cases, the owner pulls the partition from it first.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LayoutId, PartitionId, PartitionSummary};

use crate::{
    Message,
    engine::{Engine, peers::peer::PullReason, state::shards::Confirmation, step::Step},
};

impl Engine {
    /// Handles the request of a node that releases a partition with the summary `theirs`.
    pub(in crate::engine) fn on_confirm(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        (release, layout, partition): (u64, LayoutId, PartitionId),
        theirs: PartitionSummary,
    ) {
        if self.shards.layout_id() != Some(layout) || !self.may_confirm(sender, partition) {
            return;
        }
        let is_closed = !theirs.open || !self.config.rules.confirms_unclaimed;
        let ours = step.view.summary(partition);
        // The hash of an empty vector is 0.
        let has_all = is_closed && [0, ours.vector_hash].contains(&theirs.vector_hash);
        let key = (sender, partition);
        if has_all
            || self
                .shards
                .confirmations
                .get(&key)
                .is_none_or(|confirmation| confirmation.release != release)
        {
            let barrier = self.pulls.next_id();
            self.shards
                .confirmations
                .insert(key, Confirmation { release, barrier });
            self.shards.wake();
        }
        if has_all {
            self.end_confirmation(step, sender, partition, true);
        }
    }

    fn may_confirm(&self, releaser: ReplicaId, partition: PartitionId) -> bool {
        let us = self.config.store;
        self.gc.has_member_list()
            && !self.is_excluded(us)
            && self.shards.owned_by(us).contains(partition)
            && self.scope(releaser).contains(partition)
            && (self.peers.get(releaser)).is_some_and(|peer| !self.is_excluded(peer.store))
    }

    pub(super) fn advance_confirmations(&mut self, step: &mut Step<'_>) {
        for ((releaser, partition), confirmation) in self.shards.confirmations.clone() {
            if !self.may_confirm(releaser, partition) {
                self.shards.confirmations.remove(&(releaser, partition));
            } else if self.has_passed(releaser, partition, confirmation.barrier) {
                self.end_confirmation(step, releaser, partition, true);
            } else if !self.is_rejoining(partition)
                && let Some(peer) = self.peers.up(releaser)
                && !peer.pulls.contains_key(&partition)
            {
                peer.schedule_pull(partition, PullReason::Gap);
            }
        }
    }

    /// Responds to a peer that waits for a confirmation, if there is one. The response is negative
    /// if one of the two nodes is behind the GC frontier of the other.
    pub(in crate::engine) fn end_confirmation(
        &mut self,
        step: &mut Step<'_>,
        releaser: ReplicaId,
        partition: PartitionId,
        is_confirmed: bool,
    ) {
        let confirmation = self.shards.confirmations.remove(&(releaser, partition));
        if let (Some(confirmation), Some(layout)) = (confirmation, self.shards.layout_id()) {
            let response = Message::Confirmed {
                release: confirmation.release,
                layout,
                partition,
                is_confirmed,
            };
            step.send(releaser, response);
        }
    }
}
