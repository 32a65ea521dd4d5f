//! The known evictions, and what follows from them for two stores.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::Timestamp;
use grapevine_model::PartitionId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// One eviction of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EvictionId {
    /// The store that evicted it.
    pub by: Uuid,
    /// Distinguishes several evictions of one store. A store rejoins because of the evictions that
    /// it knows of. If another member evicted it again without knowing of its return, it rejoins
    /// once more. The highest bit says if the eviction is binding, and the rest is its timestamp.
    pub mark: u64,
}

impl EvictionId {
    const BINDING: u64 = 1 << 63;

    /// Names an eviction by an operator or by a majority of the hubs.
    #[must_use]
    pub const fn binding(by: Uuid, time: Timestamp) -> Self {
        let mark = time.as_u64() | Self::BINDING;
        Self { by, mark }
    }

    /// Returns false for an eviction of release 0.3.0 or earlier, which any node could make.
    #[must_use]
    pub const fn is_binding(&self) -> bool {
        self.mark & Self::BINDING != 0
    }

    /// Returns when the eviction was made.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        Timestamp::from_u64(self.mark & !Self::BINDING)
    }
}

/// The evicted stores that have not rejoined yet, each with its evictions.
pub type EvictedStores = BTreeMap<Uuid, BTreeSet<EvictionId>>;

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
    pub(crate) evicted: Arc<EvictedStores>,
    /// True if the member list contains our current incarnation.
    pub(crate) entered: bool,
    /// The partitions that count as rejoined since this node learned of its eviction.
    pub(crate) done: BTreeSet<PartitionId>,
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
