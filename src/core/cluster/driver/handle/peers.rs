//! Shows the layers above which peers are up, and how far each has synced.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Condition;
use grapevine_sync::engine::{Engine, Event, LastContact};
use tokio::sync::watch;
use uuid::Uuid;

use crate::driver::{
    PeerReport, control::ControlSender, links::peers::PublishedPeers, store_view::StoreView,
};

/// The state of the peers, and its changes.
#[derive(Clone)]
pub struct PeerMonitor {
    pub(super) control: ControlSender,
    pub(super) published: Arc<PublishedPeers>,
}

impl PeerMonitor {
    /// Returns the state of all nodes that were up since the start or have reported. Empty once the
    /// driver has stopped.
    pub async fn all(&self) -> Vec<PeerReport> {
        self.control
            .request(|executor| executor.reports(Engine::peers))
            .await
    }

    /// Like [`Self::all`], without the nodes that are away. That is much cheaper in a fleet.
    pub async fn reachable(&self) -> Vec<PeerReport> {
        self.control
            .request(|executor| executor.reports(Engine::reachable_peers))
            .await
    }

    /// Returns the last contact with each node of [`Self::all`].
    pub async fn last_contacts(&self) -> BTreeMap<ReplicaId, LastContact> {
        self.control
            .request(|executor| {
                let shared = &executor.shared;
                executor
                    .engine
                    .last_contacts(&StoreView::new(shared), shared.clock.now())
            })
            .await
    }

    /// Returns the nodes to which links lead, directly or through others.
    pub async fn reachable_ids(&self) -> BTreeSet<ReplicaId> {
        self.control
            .request(|executor| executor.engine.reachable().collect())
            .await
    }

    /// Returns the conditions of this node and of the peers that are up, by the ids of their
    /// stores.
    #[must_use]
    pub fn conditions(&self) -> Arc<BTreeMap<Uuid, Condition>> {
        self.published.conditions.load_full()
    }

    /// Returns true if no peer has a link to this node.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.published.up.borrow().is_empty()
    }

    /// Returns a counter that changes whenever a peer connects, disconnects, or sends reports.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.published.changes.subscribe()
    }

    /// Returns a receiver that changes whenever a peer connects or disconnects.
    #[must_use]
    pub fn up_changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.published.up.subscribe()
    }

    /// Sends a probe to every peer that is up. Dropped if the driver is busy.
    pub fn probe_all(&self) {
        self.control
            .try_submit(|executor| executor.step(Event::ProbeAll));
    }
}
