//! Begins the pending pulls, within their limits.
//!
//! Invariants: there is at most one pull of a partition from a peer, at most `max_pulls_per_peer`
//! from one peer, and `max_pulls` in all. On a slow link, the pull window allows fewer. A partition
//! is not pulled from two peers at the same time, because a node that lacks much would get all of
//! it from every peer. Only the gap before a pushed write waits neither for that nor for the
//! window. Pulls that are deferred (`bulk`) count for none of these numbers.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;

use super::Pulls;
use crate::engine::{
    View,
    cluster_state::ClusterState,
    peers::peer::PullReason,
    step::Step,
    transfer::{bulk, pull::Pull, pull_messages, pull_order, rejoins::Rejoins, scope},
};

impl Pulls {
    /// Begins as many of the pending pulls as the limits allow. The peers take turns.
    pub(crate) fn start(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
    ) {
        let mut order = cluster.peers.all_up();
        let served = self.last_served;
        let first = order.partition_point(|peer| Some(*peer) <= served);
        order.rotate_left(first);
        let mut active = self.active();
        loop {
            let mut began = false;
            for peer in &order {
                if active >= cluster.config.max_pulls {
                    return;
                }
                if self.begin_next(step, cluster, rejoins, *peer) {
                    self.last_served = Some(*peer);
                    began = true;
                    active = self.active();
                }
            }
            if !began {
                return;
            }
        }
    }

    /// Begins the next useful pull from a peer. Returns false if there is none.
    fn begin_next(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        replica: ReplicaId,
    ) -> bool {
        let limit = cluster.config.max_pulls_per_peer;
        loop {
            let Some(peer) = cluster.peers.up(replica) else {
                return false;
            };
            if peer.pending.is_empty()
                || bulk::active_pulls(peer, &self.in_flight) >= limit
                || peer.is_unresponsive
            {
                return false;
            }
            let member_list = PartitionId::member_list();
            if peer.pulls.contains_key(&member_list) {
                // The member list must arrive first, because it decides how data is exchanged with
                // this peer.
                return false;
            }
            let store = cluster.config.store;
            let next = pull_order::next(peer, store, &self.in_flight, &self.interrupted);
            let Some((partition, reason)) =
                next.and_then(|partition| peer.pending.remove_entry(&partition))
            else {
                return false;
            };
            if self.begin(step, cluster, rejoins, replica, partition, reason) {
                return true;
            }
        }
    }

    /// Begins or resumes a pull. Returns false if it is not allowed now, or would bring nothing.
    pub(super) fn begin(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        replica: ReplicaId,
        partition: PartitionId,
        reason: PullReason,
    ) -> bool {
        let holds_nothing = self.holds_nothing(step, partition);
        if step.is_paused(partition) || !scope::may_pull(cluster, replica, partition, holds_nothing)
        {
            return false;
        }
        let link = cluster.link(step.view, replica);
        let Some(peer) = cluster.peers.up(replica) else {
            return false;
        };
        if peer.rejoins.contains_key(&partition) || rejoins.is_rejoining(partition) {
            peer.recheck = true;
            return false;
        }
        let elsewhere = self.is_pulling(partition);
        let ours = link.partition(partition);
        if !pull_order::is_useful(&link, peer, partition, reason) {
            return false;
        }
        // Two pulls into an empty partition could each bring what the other peer has
        // garbage-collected. So the second one waits, or neither may take over a GC frontier.
        if elsewhere && step.view.partition(partition).vector.is_empty() {
            for other in self
                .in_flight
                .values_mut()
                .filter(|pull| pull.partition == partition)
            {
                if other.is_exclusive() {
                    peer.recheck = true;
                    return false;
                }
                other.fresh = false;
            }
        }
        peer.outdated.remove(&partition);
        let interrupted = self.interrupted.remove(&partition);
        if let Some(mut interrupted) =
            interrupted.filter(|interrupted| interrupted.peer == replica && !elsewhere)
        {
            let id = interrupted.id;
            interrupted.resume();
            peer.mark_outdated(partition, reason);
            peer.pulls.insert(partition, id);
            self.in_flight.insert(id, interrupted);
            self.advance(step, cluster, rejoins, id);
            return true;
        }
        // A bootstrap has one source, and starts from nothing.
        if cluster.shards.is_bootstrapping(partition) && !holds_nothing {
            return false;
        }
        let id = step.request_ids.allocate();
        let mut pull = Pull::new(id, replica, partition, holds_nothing, &ours, step.now);
        pull.follows_notice = reason == PullReason::Notice;
        pull.is_from_leaf = peer.is_leaf;
        if let Some(earlier) = peer.lost_writes.fetched(partition) {
            pull.continue_after(earlier);
        }
        // A pull that begins because the peer's partition is open does not report ours as open.
        // Otherwise two nodes with cells that nobody can claim would pull from each other for
        // ever.
        pull.encoding.open =
            ours.unclaimed > 0 && !elsewhere && reason != PullReason::Open && !pull.follows_notice;
        peer.pulls.insert(partition, id);
        pull_messages::request_page(step, cluster, &mut pull);
        self.in_flight.insert(id, pull);
        true
    }

    /// Returns the number of pulls that count for the limits.
    fn active(&self) -> usize {
        self.in_flight
            .values()
            .filter(|pull| !pull.is_deferred())
            .count()
    }
}
