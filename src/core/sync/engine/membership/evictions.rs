//! Evicted stores. Each has to rejoin before it exchanges data again.
//!
//! While a member is away, the others may evict it, stop waiting for it, and garbage-collect
//! deletions that it never received. When it comes back, it may meet a member that has not
//! collected yet. A normal exchange of deltas would then bring back data at that member that is
//! gone elsewhere. So no member exchanges deltas or pushes with an evicted store, except for the
//! member list. The evicted store copies every partition as a whole
//! ([`crate::engine::transfer::rejoins`]) from a member that is not evicted. When all partitions
//! are done, it reports that ([`EngineCommand::Returned`]), and its evictions are cleared in the
//! member list.
//!
//! Evictions name stores, not incarnations, because an evicted member can come back with
//! another incarnation.
//!
//! Only the member list stores evictions. After a crash during the return, the return begins again.
//!
//! *Why this is safe.* Before a member garbage-collects without the evicted store, every member
//! must learn of the eviction and then report its vectors ([`crate::engine::gc`]). From then on, no
//! member accepts a delta from the evicted store. Each of these reports covers everything that is
//! collected in this way. Later collections wait for the returned store again, because it rejoins
//! only from members that know that it is a member.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_model::{PARTITIONS, PartitionId, PartitionSet};
use uuid::Uuid;

use crate::engine::{
    EngineCommand, EvictedStores, EvictionId, MemberListRead, View, peers::peer::Peers, step::Step,
};

/// How this node and a peer exchange data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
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
pub(crate) struct Evictions {
    evicted: Arc<EvictedStores>,
    /// True if the member list contains our current incarnation.
    entered: bool,
    /// The partitions that count as rejoined since this node learned of its eviction.
    done: BTreeSet<PartitionId>,
}

impl Evictions {
    pub(crate) fn new(evicted: EvictedStores) -> Self {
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

    pub(crate) fn is_evicted(&self, store: Uuid) -> bool {
        self.evicted.contains_key(&store)
    }

    /// Returns true if a store was evicted only by stores that are evicted themselves.
    pub(crate) fn is_inside(&self, store: Uuid) -> bool {
        let by = self.evicted.get(&store);
        by.is_some_and(|by| !self.is_outside(by))
    }

    /// Returns true if this node and the peer were both evicted, and only by stores that are
    /// evicted themselves. This happens when two halves of the cluster evict each other.
    pub(crate) fn are_halves(&self, us: Uuid, peer: Uuid) -> bool {
        self.is_inside(us) && self.is_inside(peer)
    }

    /// Returns true if all of these evictions are already known.
    pub(crate) fn knows_all(&self, evicted: &EvictedStores) -> bool {
        evicted.iter().all(|(store, by)| {
            let known = self.evicted.get(store);
            known.is_some_and(|known| known.is_superset(by))
        })
    }

    /// Returns how this node and a peer exchange data. `first` is true if this node goes first when
    /// both are evicted by evicted stores only.
    pub(crate) fn between(&self, us: Uuid, peer: Uuid, first: bool) -> Relation {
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

    pub(crate) fn is_empty(&self) -> bool {
        self.evicted.is_empty()
    }

    /// Returns true if the member list contains our current incarnation.
    pub(super) const fn has_entered(&self) -> bool {
        self.entered
    }

    /// Returns true if a partition counts as rejoined since this node learned of its eviction.
    pub(crate) fn has_rejoined(&self, partition: PartitionId) -> bool {
        self.done.contains(&partition)
    }

    pub(super) fn record_rejoined(&mut self, partitions: PartitionSet) {
        self.done.extend(partitions.iter());
    }

    /// Makes a partition rejoin once more.
    pub(crate) fn forget_rejoined(&mut self, partition: PartitionId) {
        self.done.remove(&partition);
    }

    /// Stores the evictions from the member list, and whether the list contains our current
    /// incarnation.
    pub(crate) fn update(
        &mut self,
        peers: &mut Peers,
        view: &dyn View,
        us: Uuid,
        list: &MemberListRead,
    ) {
        let before = self.evicted.get(&us);
        let both = before.zip(list.evicted.get(&us));
        if !both.is_some_and(|(before, now)| before.is_superset(now)) {
            self.done.clear();
        }
        self.entered = view.replica().is_some_and(|us| list.members.contains(&us));
        // Pushes were ignored during an eviction, and the next report on a metered link is far
        // away.
        let evicted = &self.evicted;
        let has_returned =
            |store| evicted.contains_key(&store) && !list.evicted.contains_key(&store);
        for peer in peers.iter_up().filter(|peer| peer.has_metered_link) {
            peer.recheck |= has_returned(us) || has_returned(peer.store);
        }
        self.evicted = Arc::clone(&list.evicted);
    }

    /// Tells the driver that the store `us` has returned, if it has rejoined all partitions.
    pub(super) fn report_return(&self, step: &mut Step<'_>, us: Uuid) {
        if let Some(by) = self.evicted.get(&us)
            && self.done.len() == PARTITIONS
        {
            step.commands.push(EngineCommand::Returned(by.clone()));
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
        let a = store(one);
        let b = store(other);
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
