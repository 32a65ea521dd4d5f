//! Decides if this node may evict a member by itself (invariant 37).
//!
//! A node that is cut off finds all others silent. If it evicted them, they would all have to
//! rejoin from it. So only a hub that reaches most hubs evicts by timer. Leaves and ephemeral nodes
//! have no vote.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::HubFitness;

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
        let alive_hubs = self.alive.iter().filter(|store| self.votes(**store));
        let all_hubs = self.has_vote.values().filter(|has_vote| **has_vote);
        2 * alive_hubs.count() > all_hubs.count()
    }

    /// Returns true if this node may evict a silent member without an operator.
    #[must_use]
    pub fn may_evict(&self) -> bool {
        self.votes(self.us) && self.has_majority()
    }

    /// Returns the fitness that this hub has while its disk works.
    #[must_use]
    pub fn fitness(&self) -> HubFitness {
        if self.has_majority() || !self.has_vote.values().any(|has_vote| *has_vote) {
            return HubFitness::Fit;
        }
        let alive_hubs = self.alive.iter().filter(|store| self.votes(**store));
        HubFitness::Minority {
            hubs: alive_hubs.clone().count(),
            tie_breaker: alive_hubs.max().copied(),
        }
    }

    fn votes(&self, store: Uuid) -> bool {
        self.has_vote.get(&store) == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
