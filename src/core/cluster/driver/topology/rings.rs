//! Rings: which hubs of a large cluster have links to each other.
//!
//! Each ring has all hubs, in the order of another hash of their replica ids. The *neighbours* of a
//! hub are those before and after it on each ring. One ring alone connects all hubs, and together
//! they make the paths short (Law and Siu, "Distributed construction of random expander networks",
//! INFOCOM 2003). A hub that comes or goes changes only the links of its neighbours.
//!
//! Invariant: hubs that know the same hubs compute the same rings.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::ReplicaId;

/// Maximum number of hubs that all have links to each other, in a cluster without a layout.
pub const MAX_FULL_MESH: usize = 10;

const RINGS: u8 = 3;

/// The neighbours of each hub.
#[derive(Debug, Default)]
pub(crate) struct Rings(BTreeMap<ReplicaId, BTreeSet<ReplicaId>>);

impl Rings {
    pub(crate) fn new(hubs: &BTreeSet<ReplicaId>) -> Self {
        if hubs.len() <= MAX_FULL_MESH {
            let others = |hub: &ReplicaId| (*hub, hubs - &BTreeSet::from([*hub]));
            return Self(hubs.iter().map(others).collect());
        }
        let mut neighbours: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut order: Vec<ReplicaId> = hubs.iter().copied().collect();
        for ring in 0..RINGS {
            let key = [ring; blake3::KEY_LEN];
            order.sort_by_cached_key(|hub| *blake3::keyed_hash(&key, hub.as_bytes()).as_bytes());
            for (hub, next) in order.iter().zip(order.iter().cycle().skip(1)) {
                neighbours.entry(*hub).or_default().insert(*next);
                neighbours.entry(*next).or_default().insert(*hub);
            }
        }
        Self(neighbours)
    }

    pub(crate) fn hubs(&self) -> impl Iterator<Item = &ReplicaId> {
        self.0.keys()
    }

    pub(crate) fn neighbours(&self, hub: ReplicaId) -> impl Iterator<Item = ReplicaId> + '_ {
        self.0.get(&hub).into_iter().flatten().copied()
    }

    /// Returns the hubs to which `us` needs no link, because open links between neighbours lead to
    /// them. Nobody closes those links. So all hubs may close their other links at the same time.
    pub(crate) fn relayed(
        &self,
        us: ReplicaId,
        are_linked: impl Fn(ReplicaId, ReplicaId) -> bool,
    ) -> BTreeSet<ReplicaId> {
        let mut reached = BTreeSet::from([us]);
        let mut pending = vec![us];
        while let Some(hub) = pending.pop() {
            let linked = self.neighbours(hub).filter(|next| are_linked(hub, *next));
            pending.extend(linked.filter(|next| reached.insert(*next)));
        }
        &reached - &self.neighbours(us).chain([us]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn hub(number: u8) -> ReplicaId {
        ReplicaId::from_bytes([number; 16])
    }

    fn rings(size: u8) -> Rings {
        Rings::new(&(0..size).map(hub).collect())
    }

    #[test]
    fn ten_hubs_are_a_full_mesh_and_more_are_connected_by_six_links_each() {
        assert_eq!(rings(10).neighbours(hub(0)).count(), 9);
        for size in [11, 30, 100, 255] {
            let rings = rings(size);
            assert!(rings.hubs().all(|hub| rings.neighbours(*hub).count() <= 6));
            let relayed = rings.relayed(hub(0), |_, _| true);
            let others = relayed.len() + rings.neighbours(hub(0)).count();
            assert_eq!(others, usize::from(size) - 1);
        }
    }

    #[test]
    fn a_new_hub_changes_only_the_links_of_its_neighbours() {
        let [before, after] = [100, 101].map(rings);
        let has_changed = |hub: &ReplicaId| before.neighbours(*hub).ne(after.neighbours(*hub));
        let changed = before.hubs().copied().filter(has_changed);
        assert!(changed.eq(after.neighbours(hub(100))));
    }

    #[test]
    fn a_hub_that_cannot_reach_its_neighbours_keeps_its_other_links() {
        let rings = rings(30);
        let are_linked = |one, other| one != hub(0) && other != hub(0);
        assert!(rings.relayed(hub(0), are_linked).is_empty());
        assert!((1..30).all(|other| !rings.relayed(hub(other), are_linked).contains(&hub(0))));
    }
}
