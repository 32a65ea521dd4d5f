//! The overlay: chooses the hubs that this hub dials.
//!
//! A small cluster is a full mesh, and so is one with a layout. In a larger one, a hub dials only:
//!
//! - its neighbours on the `rings`. A hub that has been unreachable for a while is *absent*, and
//!   the rings close without it;
//! - a few absent hubs, at random. One such link ends a network partition;
//! - its seeds, unless links already lead to them.
//!
//! This module does no I/O. `dialer` opens the links, and `link_selector` closes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use grapevine_crdt::raw::ReplicaId;
use rand::seq::IteratorRandom as _;
use uuid::Uuid;

use super::rings::{MAX_FULL_MESH, Rings};

/// An unreachable hub stays on the rings for this time. It may just be joining.
const ABSENT_AFTER: Duration = Duration::from_secs(15);

/// The number of absent hubs that are dialled at a time, and the time until others are chosen.
const RETRIED_HUBS: usize = 2;
const RETRY_PERIOD: Duration = Duration::from_secs(5);

/// A requested full mesh lasts for this time.
const FULL_MESH_FOR: Duration = Duration::from_secs(60);

/// A node that accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hub {
    /// The address at which it listens for peers (`host:port`).
    pub address: String,
    /// The id of its store; `None` while only gossip knows it.
    pub store: Option<Uuid>,
}

/// The addresses that a hub of a large cluster dials.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Selection {
    addresses: BTreeSet<String>,
    /// The hubs to which links lead, with their addresses.
    reachable: BTreeMap<ReplicaId, String>,
}

impl Selection {
    pub(crate) fn contains(&self, address: &str) -> bool {
        self.addresses.contains(address)
    }

    /// Returns true if links lead to a seed. A seed may be another name for the address of a hub,
    /// so the peer that was last found there counts too.
    pub(crate) fn reaches(&self, seed: &str, known_as: Option<ReplicaId>) -> bool {
        let mut reachable = self.reachable.iter();
        reachable.any(|(hub, address)| address == seed || Some(*hub) == known_as)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Overlay {
    /// All hubs. Empty if they are few enough for a full mesh.
    pub(crate) hubs: BTreeMap<ReplicaId, Hub>,
    /// Empty while this hub dials all others.
    pub(crate) rings: Rings,
    unreachable_since: BTreeMap<ReplicaId, Instant>,
    retried: Vec<ReplicaId>,
    next_retry: Option<Instant>,
    full_mesh_until: Option<Instant>,
}

impl Overlay {
    pub(crate) fn set_hubs(&mut self, hubs: BTreeMap<ReplicaId, Hub>) {
        // A hub that restarts has two incarnations for a moment.
        let addresses: BTreeSet<&String> = hubs.values().map(|hub| &hub.address).collect();
        if addresses.len() > MAX_FULL_MESH {
            self.hubs = hubs;
        } else {
            self.hubs.clear();
        }
    }

    /// Selects all hubs for a while. Returns false if the cluster is a full mesh anyway.
    pub(crate) fn request_full_mesh(&mut self, now: Instant) -> bool {
        self.full_mesh_until = Some(now + FULL_MESH_FOR);
        !self.hubs.is_empty()
    }

    /// Returns the addresses to dial; `None` for all of them.
    pub(crate) fn select(
        &mut self,
        us: ReplicaId,
        reachable: &BTreeSet<ReplicaId>,
        now: Instant,
    ) -> Option<Selection> {
        let others = self.hubs.keys().copied().filter(|hub| *hub != us);
        let since = |hub| (hub, *self.unreachable_since.get(&hub).unwrap_or(&now));
        let unreachable = others.clone().filter(|hub| !reachable.contains(hub));
        self.unreachable_since = unreachable.map(since).collect();
        if self.hubs.is_empty() || self.full_mesh_until.is_some_and(|until| now < until) {
            self.rings = Rings::default();
            return None;
        }
        let (absent, present): (BTreeSet<_>, BTreeSet<_>) = others.chain([us]).partition(|hub| {
            let since = self.unreachable_since.get(hub);
            since.is_some_and(|since| now >= *since + ABSENT_AFTER)
        });
        if self.rings.hubs().ne(&present) {
            self.rings = Rings::new(&present);
        }
        self.retried.retain(|hub| absent.contains(hub));
        if self.next_retry.is_none_or(|next| now >= next) {
            self.next_retry = Some(now + RETRY_PERIOD);
            self.retried = absent.into_iter().sample(&mut rand::rng(), RETRIED_HUBS);
        }
        let address = |hub: ReplicaId| Some(self.hubs.get(&hub)?.address.clone());
        let dialled = self
            .rings
            .neighbours(us)
            .chain(self.retried.iter().copied());
        let reachable = reachable
            .iter()
            .filter_map(|hub| Some((*hub, address(*hub)?)));
        Some(Selection {
            addresses: dialled.filter_map(address).collect(),
            reachable: reachable.collect(),
        })
    }
}

#[cfg(test)]
mod tests;
