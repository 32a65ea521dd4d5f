//! Barriers: waits until this node has all that a peer has of a partition now.
//!
//! A complete pull brings every cell of its server, also those that no vector covers. So a barrier
//! is passed when a pull is complete that began after it. Pulls have rising ids, and a barrier is
//! the id of the next one.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{DeltaPage, PartitionId};

use crate::engine::{Engine, peers::peer::PullReason, state::evictions::Relation, step::Step};

impl Engine {
    pub(super) fn has_passed(
        &self,
        replica: ReplicaId,
        partition: PartitionId,
        barrier: u64,
    ) -> bool {
        let completed = self
            .peers
            .get(replica)
            .and_then(|peer| peer.completed.get(&partition));
        completed.is_some_and(|id| *id >= barrier)
    }

    /// Returns true if this node has the horizon that a peer had at `barrier`. If not, it pulls the
    /// checkpoints. That pull is outside the limits, which the waiting pulls may fill.
    pub(in crate::engine) fn fetch_horizon(
        &mut self,
        step: &mut Step<'_>,
        replica: ReplicaId,
        barrier: u64,
    ) -> bool {
        let checkpoints = PartitionId::checkpoints();
        if self.has_passed(replica, checkpoints, barrier) {
            return true;
        }
        let peer = self.peers.up(replica);
        if peer.is_some_and(|peer| !peer.is_unresponsive && !peer.pulls.contains_key(&checkpoints))
        {
            self.begin_pull(step, replica, checkpoints, PullReason::Gap);
        }
        false
    }

    /// Handles a page of checkpoints from a peer that is behind our GC frontier, so it is refused.
    ///
    /// Usually the peer then rejoins from this node. But it does not while this node is evicted, and
    /// our return waits for its horizon. So this node rejoins the checkpoints, until a pull shows
    /// that it lacks none.
    pub(in crate::engine) fn on_refused_horizon(
        &mut self,
        replica: ReplicaId,
        pull_id: u64,
        page: &DeltaPage,
    ) {
        let checkpoints = PartitionId::checkpoints();
        if self.relation(replica) != Relation::WeRejoin {
            return;
        }
        if !page.entities.is_empty() || page.next.is_some() {
            self.forget_rejoined(checkpoints);
        } else if let Some(peer) = self.peers.up(replica) {
            peer.completed.insert(checkpoints, pull_id);
        }
    }

    /// Lets the transfers go on that wait for a horizon.
    pub(super) fn resume_after_horizons(&mut self, step: &mut Step<'_>) {
        for id in self.pulls.awaiting_horizon() {
            self.advance_pull(step, id);
        }
        if (self.rejoin.as_ref()).is_some_and(|rejoin| rejoin.horizon_barrier.is_some()) {
            self.advance_rejoin(step);
        }
    }
}
