//! Tells the driver which nodes to dial.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arc_swap::ArcSwap;
use grapevine_crdt::raw::ReplicaId;
use tokio::sync::watch;
use uuid::Uuid;

use crate::driver::{
    Hub, connect::addresses::Addresses, control::ControlSender, executor::Executor,
};

/// The addresses of other nodes, and the choice of the links to them.
#[derive(Clone)]
pub struct Topology {
    pub(super) control: ControlSender,
    pub(super) addresses: watch::Sender<Arc<Addresses>>,
    pub(super) overlay_hubs: Arc<ArcSwap<BTreeMap<ReplicaId, Uuid>>>,
    /// Only a leaf has it.
    pub(super) redial: Option<watch::Sender<Option<String>>>,
}

impl Topology {
    /// Sets the addresses (`host:port`) at which peers may be. The driver keeps trying them until
    /// they are removed. A leaf tries `seeds` first, which can also be URLs.
    pub fn set_addresses(&self, seeds: Vec<String>, mut members: BTreeSet<String>) {
        members.retain(|member| !seeds.contains(member));
        let addresses = Addresses { seeds, members };
        self.addresses.send_if_modified(|current| {
            let changed = **current != addresses;
            if changed {
                *current = Arc::new(addresses);
            }
            changed
        });
    }

    /// Makes a leaf without a link dial `address` at once. It must be one of its addresses.
    pub fn dial_first(&self, address: String) {
        if let Some(redial) = &self.redial {
            redial.send_replace(Some(address));
        }
    }

    /// Chooses the links to `hubs`, which include this node. Call it regularly, and before
    /// [`Self::set_addresses`] gets their addresses. Without it, the driver dials every address.
    pub async fn set_hubs(&self, mut hubs: BTreeMap<ReplicaId, Hub>) {
        let select = move |executor: &mut Executor| {
            // A cluster with a layout is a full mesh.
            if executor.shard_map.map.borrow().is_some() {
                hubs.clear();
            }
            let selector = &mut executor.link_selector;
            let peers = &mut executor.peers;
            selector.set_hubs(hubs, &executor.shared, &executor.engine, peers);
        };
        self.control.request(select).await;
    }

    /// Returns the reachable hubs with their stores, if the cluster is too large for a full mesh.
    /// Most of them have no link to this node, but they take calls.
    #[must_use]
    pub fn overlay_hubs(&self) -> Arc<BTreeMap<ReplicaId, Uuid>> {
        self.overlay_hubs.load_full()
    }

    /// Dials all hubs for a minute. Returns false if this node does so anyway.
    pub async fn request_full_mesh(&self) -> bool {
        self.control
            .request(|executor| executor.link_selector.request_full_mesh())
            .await
    }
}
