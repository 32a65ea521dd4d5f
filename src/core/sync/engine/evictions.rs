//! Evicted stores. Each has to rejoin before it exchanges data again.
//!
//! While a member is away, the others may evict it, stop waiting for it, and garbage-collect
//! deletions that it never received. When it comes back, it may meet a member that has not
//! collected yet. A normal exchange of deltas would then bring back data at that member that is
//! gone elsewhere. So no member exchanges deltas or pushes with an evicted store, except for the
//! member list. The evicted store copies every partition as a whole ([`super::rejoin`]) from a
//! member that is not evicted. It treats everything that this member hides as collected. When all
//! partitions are done, it reports that ([`Command::Returned`]), and its evictions are cleared in
//! the member list.
//!
//! Evictions name stores, not incarnations, because an evicted member comes back with another
//! incarnation.
//!
//! Only the member list stores evictions. After a crash during the return, the return begins again.
//!
//! *Why this is safe.* Before a member garbage-collects without the evicted store, every member
//! must learn of the eviction and then report its vectors ([`super::gc`]). From then on, no member
//! accepts a delta from the evicted store. Each of these reports covers everything that is
//! collected in this way. Later collections wait for the returned store again, because it rejoins
//! only from members that know that it is a member.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::ReplicaId;
use grapevine_model::{Frontier, PARTITIONS, PartitionId, PartitionSummary};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Command, View,
    core::{Engine, Step},
    peer::PullReason,
};

/// One eviction of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EvictionId {
    /// The store that evicted it.
    pub by: Uuid,
    /// Distinguishes several evictions of one store. A store rejoins because of the evictions that
    /// it knows of. If another member evicted it again without knowing of its return, it rejoins
    /// once more.
    pub mark: u64,
}

/// The evicted stores that have not rejoined yet, each with its evictions.
pub type EvictedStores = BTreeMap<Uuid, BTreeSet<EvictionId>>;

/// How this node and a peer exchange data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// They exchange deltas and pushes.
    Normal,
    /// This node rejoins, from the peer.
    WeRejoin,
    /// The peer rejoins, from this node.
    PeerRejoins,
    /// Both have to rejoin, from other members.
    BothRejoin,
}

/// The known evictions, and the progress of our own return.
#[derive(Debug, Default)]
pub(super) struct Evictions {
    evicted: Arc<EvictedStores>,
    /// True if the member list contains our current incarnation.
    entered: bool,
    /// The partitions that count as rejoined since this node learned of its eviction.
    done: BTreeSet<PartitionId>,
}

impl Evictions {
    pub(super) fn new(evicted: EvictedStores) -> Self {
        Self {
            evicted: Arc::new(evicted),
            ..Self::default()
        }
    }

    /// Returns true if at least one of the evicting stores is not evicted itself. Then members went
    /// on without the evicted store. Otherwise, only stores that are evicted too went on without
    /// it.
    fn is_outside(&self, by: &BTreeSet<EvictionId>) -> bool {
        by.iter()
            .any(|eviction| !self.evicted.contains_key(&eviction.by))
    }

    pub(super) fn is_evicted(&self, store: Uuid) -> bool {
        self.evicted.contains_key(&store)
    }

    /// Returns true if a store was evicted only by stores that are evicted themselves.
    fn is_inside(&self, store: Uuid) -> bool {
        let by = self.evicted.get(&store);
        by.is_some_and(|by| !self.is_outside(by))
    }

    /// Returns true if this node and the peer were both evicted, and only by stores that are
    /// evicted themselves. This happens when two halves of the cluster evict each other.
    fn are_halves(&self, us: Uuid, peer: Uuid) -> bool {
        let outside = |store| {
            self.evicted
                .get(&store)
                .is_none_or(|by| self.is_outside(by))
        };
        !outside(us) && !outside(peer)
    }

    /// Returns true if all of these evictions are already known.
    pub(super) fn knows_all(&self, evicted: &EvictedStores) -> bool {
        evicted.iter().all(|(store, by)| {
            let known = self.evicted.get(store);
            known.is_some_and(|known| known.is_superset(by))
        })
    }

    /// Returns how this node and a peer exchange data. `first` is true if this node goes first when
    /// both are evicted by evicted stores only.
    pub(super) fn between(&self, us: Uuid, peer: Uuid, first: bool) -> Relation {
        let (ours, theirs) = match (self.evicted.get(&us), self.evicted.get(&peer)) {
            (None, None) => return Relation::Normal,
            (Some(_), None) => return Relation::WeRejoin,
            (None, Some(_)) => return Relation::PeerRejoins,
            (Some(ours), Some(theirs)) => (ours, theirs),
        };
        if us == peer {
            return Relation::Normal;
        }
        // If a member that is not evicted went on without one of the two, both rejoin from members.
        // Either may lack what that member has collected, or may have gone on without the other.
        match (self.is_outside(ours) || self.is_outside(theirs), first) {
            (true, _) => Relation::BothRejoin,
            (false, true) => Relation::WeRejoin,
            (false, false) => Relation::PeerRejoins,
        }
    }
}

impl Engine {
    /// Stores the evictions from the member list, and whether the list contains our current
    /// incarnation.
    pub(super) fn update_evictions(
        &mut self,
        view: &dyn View,
        members: &BTreeSet<ReplicaId>,
        evicted: Arc<EvictedStores>,
    ) {
        let us = self.config.store;
        let before = self.evictions.evicted.get(&us);
        let now = evicted.get(&us);
        let goes_on = match (before, now) {
            (Some(before), Some(now)) => before.is_superset(now),
            (None, _) | (_, None) => false,
        };
        if !goes_on {
            self.evictions.done.clear();
        }
        self.evictions.entered = view.replica().is_some_and(|us| members.contains(&us));
        self.evictions.evicted = evicted;
    }

    pub(super) fn relation(&mut self, replica: ReplicaId) -> Relation {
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
    /// For the same reason, none goes first while a store that is not evicted is reachable.
    fn goes_first(&self) -> bool {
        let us = self.config.store;
        if !self.evictions.is_inside(us) {
            return false;
        }
        self.topology.reachable().all(|replica| {
            let reported = self.reports.stored.get(&replica).map(|it| it.report.store);
            let store = reported.or_else(|| self.peers.get(replica).map(|peer| peer.store));
            store.is_some_and(|store| {
                self.evictions.is_evicted(store)
                    && (us <= store || !self.evictions.is_inside(store))
            })
        })
    }

    /// Returns true if the peer is up, and it and this node are in halves of the cluster that
    /// evicted each other.
    pub(super) fn is_in_other_half(&mut self, replica: ReplicaId) -> bool {
        let store = self.peers.up(replica).map(|peer| peer.store);
        store.is_some_and(|store| self.evictions.are_halves(self.config.store, store))
    }

    /// Returns true if deltas and pushes of a partition are exchanged with a peer.
    pub(super) fn exchanges(&mut self, replica: ReplicaId, partition: PartitionId) -> bool {
        partition == PartitionId::member_list() || self.relation(replica) == Relation::Normal
    }

    /// Returns true if a pull from a peer may begin or go on. An evicted node may pull a partition
    /// of which it has no data, because it cannot bring anything back.
    pub(super) fn may_pull(
        &mut self,
        replica: ReplicaId,
        partition: PartitionId,
        holds_nothing: bool,
    ) -> bool {
        if self.shards.is_bootstrapping(partition) {
            return self.bootstrap_source(replica).contains(partition);
        }
        if !self.takes(replica, partition) {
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
    pub(super) fn summaries_while_evicted(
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
    pub(super) fn agrees_while_evicted(&mut self, step: &mut Step<'_>, sender: ReplicaId) {
        let returns = self.relation(sender) == Relation::WeRejoin;
        if returns && self.evictions.entered {
            let scope = self.scope(sender);
            self.evictions.done.extend(scope.iter());
            self.report_return(step);
        }
    }

    /// Returns true if a partition counts as rejoined since this node learned of its eviction.
    pub(super) fn has_rejoined_since_eviction(&self, partition: PartitionId) -> bool {
        self.evictions.done.contains(&partition)
    }

    /// Makes a partition rejoin once more.
    pub(super) fn forget_rejoined(&mut self, partition: PartitionId) {
        self.evictions.done.remove(&partition);
    }

    /// Records that this node has rejoined a partition after its eviction.
    pub(super) fn returned(&mut self, step: &mut Step<'_>, partition: PartitionId) {
        self.evictions.done.insert(partition);
        self.report_return(step);
    }

    fn report_return(&self, step: &mut Step<'_>) {
        let us = self.evictions.evicted.get(&self.config.store);
        if let Some(by) = us
            && self.evictions.done.len() == PARTITIONS
        {
            step.commands.push(Command::Returned(by.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn store(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn evictions(entries: &[(u128, &[u128])]) -> Evictions {
        let eviction = |by: &u128| EvictionId {
            by: store(*by),
            mark: 0,
        };
        let entry = |(who, by): &(u128, &[u128])| (store(*who), by.iter().map(eviction).collect());
        Evictions::new(entries.iter().map(entry).collect())
    }

    /// Returns how each of two stores sees their exchange.
    fn both(evictions: &Evictions, one: u128, other: u128) -> (Relation, Relation) {
        let (a, b) = (store(one), store(other));
        let first = one < other;
        (
            evictions.between(a, b, first),
            evictions.between(b, a, !first),
        )
    }

    const NORMAL: (Relation, Relation) = (Relation::Normal, Relation::Normal);
    const BOTH_REJOIN: (Relation, Relation) = (Relation::BothRejoin, Relation::BothRejoin);
    const FIRST: (Relation, Relation) = (Relation::WeRejoin, Relation::PeerRejoins);
    const SECOND: (Relation, Relation) = (Relation::PeerRejoins, Relation::WeRejoin);

    #[test]
    fn an_evicted_store_rejoins_from_a_member() {
        let one = evictions(&[(3, &[1])]);
        assert_eq!(both(&one, 1, 2), NORMAL);
        assert_eq!(both(&one, 2, 3), SECOND);
        // Store 3 has evicted one of the stores that evicted it.
        let one = evictions(&[(3, &[1]), (2, &[3])]);
        assert_eq!(both(&one, 2, 3), BOTH_REJOIN);
        assert_eq!(both(&one, 1, 2), SECOND);
        // Two stores that were away, together or alone.
        for by in [1, 2] {
            let one = evictions(&[(3, &[1]), (4, &[by])]);
            assert_eq!(both(&one, 3, 4), BOTH_REJOIN);
        }
    }

    #[test]
    fn one_of_two_halves_that_evicted_each_other_rejoins_from_the_other() {
        let halves = evictions(&[(1, &[3]), (2, &[3]), (3, &[1]), (4, &[1])]);
        for (one, other) in [(1, 2), (1, 3), (1, 4), (2, 3), (2, 4), (3, 4)] {
            assert_eq!(both(&halves, one, other), FIRST);
        }
        // Then the first store is back, and all others rejoin from it.
        let halves = evictions(&[(2, &[3]), (3, &[1]), (4, &[1])]);
        assert_eq!(both(&halves, 1, 2), SECOND);
        assert_eq!(both(&halves, 1, 3), SECOND);
        assert_eq!(both(&halves, 2, 3), BOTH_REJOIN);
    }
}
