//! The introduction, the phase and the fitness that this node sends to its peers.

use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use grapevine_model::Condition;
use grapevine_store::Store;
use grapevine_sync::{HubFitness, PeerInfo};
use grapevine_util::clock::WallClock as _;
use tokio::sync::watch;

use super::{LocalPeer, clock::ClockMonitor};
use crate::mutex::lock;

/// The layers above set these values, and the store and the clock complete them.
pub(super) struct LocalNode {
    /// Our introduction, with the present addresses.
    pub(super) peer: ArcSwap<LocalPeer>,
    /// The condition of this node apart from its disk.
    pub(super) phase: watch::Sender<Condition>,
    /// The fitness of this hub apart from its disk.
    pub(super) network_fitness: Mutex<HubFitness>,
    store: Store,
    clock: Arc<ClockMonitor>,
}

impl LocalNode {
    pub(super) fn new(peer: LocalPeer, store: Store, clock: Arc<ClockMonitor>) -> Self {
        Self {
            peer: ArcSwap::from_pointee(peer),
            phase: watch::Sender::new(Condition::CatchingUp),
            network_fitness: Mutex::default(),
            store,
            clock,
        }
    }

    /// Returns our introduction; `None` before the first write of this incarnation.
    pub(super) fn hello(&self) -> Option<PeerInfo> {
        let replica = self.store.replica()?;
        let local = self.peer.load();
        Some(PeerInfo {
            cluster: local.cluster.clone(),
            name: local.name.clone(),
            replica,
            store: self.store.identity().store_id,
            http: local.http.clone(),
            peer: local.peer.clone(),
            is_leaf: local.is_leaf,
            is_time_source: self.is_time_source(),
            ephemeral: local.ephemeral,
            unix_ms: self.clock.wall.unix_ms(),
            clock: self.store.snapshot().state().clock(),
        })
    }

    /// Hubs are linked only while their clocks agree, and the samples show a jump of ours at once.
    fn is_time_source(&self) -> bool {
        let reaches_most_hubs = self.store.snapshot().state().has_met_cluster()
            && *lock(&self.network_fitness) == HubFitness::Fit;
        self.store.confirmed_clock().is_self_confirming()
            || (reaches_most_hubs && self.clock.samples().is_confirmed(self.clock.now()))
    }

    /// Returns the fitness of this hub for leaves.
    pub(super) fn fitness(&self) -> HubFitness {
        if self.store.disk_fault().is_some() {
            HubFitness::CannotStore
        } else if self.store.snapshot().state().has_met_cluster() {
            *lock(&self.network_fitness)
        } else {
            HubFitness::UNMET
        }
    }
}
