//! Evicted stores. Each has to rejoin before it exchanges data again.
//!
//! While a member is away, the others may evict it, stop waiting for it, and garbage-collect
//! deletions that it never received. When it comes back, it may meet a member that has not
//! collected yet. A normal exchange of deltas would then bring back data at that member that is
//! gone elsewhere. So no member exchanges deltas or pushes with an evicted store, except for the
//! member list. The evicted store copies every partition as a whole ([`crate::engine::transfer::rejoin`]) from a
//! member that is not evicted. When all partitions are done, it reports that
//! ([`EngineCommand::Returned`]), and its evictions are cleared in the member list.
//!
//! Evictions name stores, not incarnations, because an evicted member can come back with
//! another incarnation.
//!
//! Only the member list stores evictions. After a crash during the return, the return begins again.
//!
//! *Why this is safe.* Before a member garbage-collects without the evicted store, every member
//! must learn of the eviction and then report its vectors ([`crate::engine::gc`]). From then on, no member
//! accepts a delta from the evicted store. Each of these reports covers everything that is
//! collected in this way. Later collections wait for the returned store again, because it rejoins
//! only from members that know that it is a member.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Frontier, PARTITIONS, PartitionId, PartitionSummary};

use crate::engine::{
    Engine, EngineCommand, MemberListRead, View, peers::peer::PullReason,
    state::evictions::Relation, step::Step,
};

impl Engine {
    /// Stores the evictions from the member list, and whether the list contains our current
    /// incarnation.
    pub(crate) fn update_evictions(&mut self, view: &dyn View, list: &MemberListRead) {
        let us = self.config.store;
        let before = self.evictions.evicted.get(&us);
        let both = before.zip(list.evicted.get(&us));
        if !both.is_some_and(|(before, now)| before.is_superset(now)) {
            self.evictions.done.clear();
        }
        self.evictions.entered = view.replica().is_some_and(|us| list.members.contains(&us));
        // Pushes were ignored during an eviction, and the next report on a metered link is far away.
        let evicted = &self.evictions.evicted;
        let has_returned =
            |store| evicted.contains_key(&store) && !list.evicted.contains_key(&store);
        for peer in self.peers.iter_up().filter(|peer| peer.is_metered) {
            peer.recheck |= has_returned(us) || has_returned(peer.store);
        }
        self.evictions.evicted = Arc::clone(&list.evicted);
    }

    pub(crate) fn relation(&mut self, replica: ReplicaId) -> Relation {
        if !self.config.rules.rejoins_evicted {
            return Relation::Normal;
        }
        let Some(store) = self.peers.up(replica).map(|peer| peer.store) else {
            return Relation::Normal;
        };
        if !self.config.rules.keeps_evicted_apart
            && self.evictions.is_evicted(self.config.store)
            && self.evictions.is_evicted(store)
        {
            return Relation::Normal;
        }
        let first = self.goes_first();
        self.evictions.between(self.config.store, store, first)
    }

    /// Returns true if this node goes first among the reachable stores that were evicted by evicted
    /// stores only. Only one may go first. If two returned to different peers at the same time,
    /// both would count as members, and neither would have seen the data that the other brings.
    /// For the same reason, none goes first while a store that is not evicted is reachable. A leaf
    /// never goes first, because it sees only its hub, and the fleet must not wait for its link.
    fn goes_first(&self) -> bool {
        let us = self.config.store;
        if self.config.metered || !self.evictions.is_inside(us) {
            return false;
        }
        self.topology.reachable().all(|replica| {
            let reported = self
                .reports
                .stored
                .get(&replica)
                .map(|stored| stored.report.store);
            let store = reported.or_else(|| self.peers.get(replica).map(|peer| peer.store));
            store.is_some_and(|store| {
                self.evictions.is_evicted(store)
                    && (us <= store || self.is_leaf(replica) || !self.evictions.is_inside(store))
            })
        })
    }

    /// Returns true if the peer is up, and it and this node are in halves of the cluster that
    /// evicted each other.
    pub(crate) fn is_in_other_half(&mut self, replica: ReplicaId) -> bool {
        let store = self.peers.up(replica).map(|peer| peer.store);
        store.is_some_and(|store| self.evictions.are_halves(self.config.store, store))
    }

    /// Returns true if deltas and pushes of a partition are exchanged with a peer.
    pub(crate) fn syncs_with(&mut self, replica: ReplicaId, partition: PartitionId) -> bool {
        partition == PartitionId::member_list() || self.relation(replica) == Relation::Normal
    }

    /// Returns true if a pull from a peer may begin or go on. An evicted node may pull a partition
    /// of which it has no data, because it cannot bring anything back.
    pub(crate) fn may_pull(
        &mut self,
        replica: ReplicaId,
        partition: PartitionId,
        holds_nothing: bool,
    ) -> bool {
        if self.shards.is_bootstrapping(partition) {
            return self.bootstrap_source(replica).contains(partition);
        }
        if !self.accepts_from(replica, partition) {
            return false;
        }
        // With a layout, each rejoin of user data ends with a pull of the horizon.
        let is_horizon = partition == PartitionId::checkpoints()
            && self.shards.layout_id().is_some()
            && self.has_rejoined_since_eviction(partition);
        partition == PartitionId::member_list()
            || match self.relation(replica) {
                Relation::Normal => true,
                Relation::WeRejoin => holds_nothing || is_horizon,
                Relation::PeerRejoins | Relation::BothRejoin => false,
            }
    }

    /// Handles the summaries of a peer with which this node does not exchange deltas.
    pub(crate) fn summaries_while_evicted(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        relation: Relation,
        partitions: &[PartitionSummary],
    ) {
        let member_list = PartitionId::member_list();
        let Some(theirs) = partitions.get(member_list.index()) else {
            return;
        };
        let ours = step.view.summary(member_list);
        // The partition of the member list may stay open for ever: it can have cells of an
        // incarnation whose other writes nobody has. So only its vector and its digest have to be
        // equal.
        let knows_us = ours.vector_hash == theirs.vector_hash && ours.digest == theirs.digest;
        if ours != *theirs
            && let Some(peer) = self.peers.up(sender)
        {
            peer.schedule_pull(member_list, PullReason::Differs(*theirs));
        }
        // The peer must know that this node is a member, so that its later collections wait for
        // this node.
        if relation != Relation::WeRejoin || !knows_us || !self.evictions.entered {
            return;
        }
        let scope = self.scope(sender);
        for (partition, theirs) in scope.iter().map(|id| (id, &partitions[id.index()])) {
            let ours = step.view.summary(partition);
            if partition == member_list || (ours == *theirs && !ours.open) {
                self.evictions.done.insert(partition);
                continue;
            }
            let holds_nothing = self.holds_nothing(step.view, partition);
            let is_done = self.evictions.done.contains(&partition);
            let Some(peer) = self.peers.up(sender) else {
                return;
            };
            if holds_nothing {
                peer.schedule_pull(partition, PullReason::Differs(*theirs));
            } else if !is_done {
                peer.rejoins.insert(partition, Frontier::default());
            }
        }
        self.report_return(step);
    }

    /// Handles a root digest that equals ours. If the peer is not evicted, the partitions that both
    /// have count as rejoined.
    pub(crate) fn agrees_while_evicted(&mut self, step: &mut Step<'_>, sender: ReplicaId) {
        let returns = self.relation(sender) == Relation::WeRejoin;
        if returns && self.evictions.entered {
            let scope = self.scope(sender);
            self.evictions.done.extend(scope.iter());
            self.report_return(step);
        }
    }

    /// Returns true if a partition counts as rejoined since this node learned of its eviction.
    pub(crate) fn has_rejoined_since_eviction(&self, partition: PartitionId) -> bool {
        self.evictions.done.contains(&partition)
    }

    /// Makes a partition rejoin once more.
    pub(crate) fn forget_rejoined(&mut self, partition: PartitionId) {
        self.evictions.done.remove(&partition);
    }

    /// Records that this node has rejoined a partition after its eviction.
    pub(crate) fn returned(&mut self, step: &mut Step<'_>, partition: PartitionId) {
        self.evictions.done.insert(partition);
        self.report_return(step);
    }

    fn report_return(&self, step: &mut Step<'_>) {
        let us = self.evictions.evicted.get(&self.config.store);
        if let Some(by) = us
            && self.evictions.done.len() == PARTITIONS
        {
            step.commands.push(EngineCommand::Returned(by.clone()));
        }
    }
}
