//! Decides if this node may evict a member by itself (invariant 37).
//!
//! A node that is cut off finds all others silent. If it evicted them, they would all have to
//! rejoin from it. So only a hub that reaches most hubs evicts by timer. Leaves and ephemeral nodes
//! have no vote.
//!
//! Up to release 0.3.0, every node evicted by timer, and such evictions can still arrive. The
//! evicted nodes *overrule* them if they are the larger side.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::engine::EvictedStores;

/// The members by their stores, and which of them one node reaches.
#[derive(Clone, Debug)]
pub struct Quorum {
    us: Uuid,
    /// True for a hub that is not ephemeral.
    has_vote: BTreeMap<Uuid, bool>,
    alive: BTreeSet<Uuid>,
}

impl Quorum {
    /// Begins with the store of this node.
    #[must_use]
    pub fn new(us: Uuid, has_vote: bool) -> Self {
        Self {
            us,
            has_vote: BTreeMap::from([(us, has_vote)]),
            alive: BTreeSet::from([us]),
        }
    }

    /// Adds an incarnation of a member. The last one of a store decides if that store has a vote.
    pub fn insert(&mut self, store: Uuid, has_vote: bool, is_alive: bool) {
        if store != self.us {
            self.has_vote.insert(store, has_vote);
        }
        if is_alive {
            self.alive.insert(store);
        }
    }

    /// Returns true if this node reaches more than half of the hubs, itself included.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        let (alive_hubs, _) = self.count(self.alive.iter());
        let (all_hubs, _) = self.count(self.has_vote.keys());
        2 * alive_hubs > all_hubs
    }

    /// Returns true if this node may evict a silent member without an operator.
    #[must_use]
    pub fn may_evict(&self) -> bool {
        self.votes(self.us) && self.has_majority()
    }

    /// Returns the stores whose evictions this node overrules. Each has evicted this hub without
    /// the check for a majority. And the live stores that it has evicted include more hubs than all
    /// other members do, or as many hubs and more leaves.
    #[must_use]
    pub fn overruled_evictors(&self, evicted: &EvictedStores) -> BTreeSet<Uuid> {
        let ours = evicted.get(&self.us).filter(|_| self.votes(self.us));
        let ours = ours.into_iter().flatten();
        ours.filter(|eviction| !eviction.is_binding())
            .map(|eviction| eviction.by)
            .filter(|evictor| self.outnumbers(*evictor, evicted))
            .collect()
    }

    fn outnumbers(&self, evictor: Uuid, evicted: &EvictedStores) -> bool {
        let is_victim = |store: &&Uuid| {
            let mut evictions = evicted.get(*store).into_iter().flatten();
            evictions.any(|eviction| eviction.by == evictor)
        };
        let others = self.has_vote.keys();
        let others = others.filter(|store| **store != evictor && !is_victim(store));
        self.count(self.alive.iter().filter(is_victim)) > self.count(others.chain([&evictor]))
    }

    /// Returns how many of the stores have a vote, and how many have none.
    fn count<'a>(&self, stores: impl Iterator<Item = &'a Uuid>) -> (usize, usize) {
        let (hubs, others): (Vec<Uuid>, Vec<Uuid>) =
            stores.copied().partition(|store| self.votes(*store));
        (hubs.len(), others.len())
    }

    /// An unknown store may be a hub.
    fn votes(&self, store: Uuid) -> bool {
        self.has_vote.get(&store).copied().unwrap_or(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::EvictionId;

    /// Each letter is a member: a hub or a leaf, in upper case if it is alive. This node is the
    /// first.
    fn quorum(members: &str) -> Quorum {
        let mut quorum = Quorum::new(Uuid::nil(), members.starts_with('H'));
        for (store, letter) in (0..).map(Uuid::from_u128).zip(members.chars()) {
            quorum.insert(store, "Hh".contains(letter), letter.is_uppercase());
        }
        quorum
    }

    #[test]
    fn only_a_hub_that_reaches_most_hubs_evicts() {
        for members in ["H", "Hlll", "HHh", "HHHhhl"] {
            assert!(quorum(members).may_evict(), "{members}");
        }
        for members in ["L", "LHH", "Hh", "HhLLL", "HHhh"] {
            assert!(!quorum(members).may_evict(), "{members}");
        }
    }

    #[test]
    fn the_larger_side_overrules_only_evictions_that_are_not_binding() {
        for (victims, others, expected) in [
            ("H", "l", true),
            ("HH", "Hlll", true),
            ("HhL", "h", true),
            ("H", "h", false),
            ("Hhh", "H", false),
            ("HH", "hh", false),
            ("LHH", "l", false),
        ] {
            let count = u128::try_from(victims.len()).expect("a short text");
            let by = Uuid::from_u128(count);
            let overrules = |eviction: EvictionId| {
                let entry = |store| (Uuid::from_u128(store), BTreeSet::from([eviction]));
                let evicted = (0..count).map(entry).collect();
                let quorum = quorum(&format!("{victims}{others}"));
                quorum.overruled_evictors(&evicted).contains(&by)
            };
            let old = EvictionId { by, mark: 1 };
            assert_eq!(overrules(old), expected, "{victims} {others}");
            assert!(!overrules(EvictionId::binding(by, old.time())));
        }
    }
}
