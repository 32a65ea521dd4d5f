//! Follows the `overlay`: tells the dialer its addresses, and closes the links that are not needed.
//!
//! A link is *surplus* if it is the second one to its peer, or if the rings lead to its peer. Each
//! link costs keep-alives and memory.
//!
//! Invariant: only the side that has dialled a link closes it, and never during its own download.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use grapevine_crdt::raw::ReplicaId;
use grapevine_sync::engine::Engine;
use tokio::sync::watch;
use uuid::Uuid;

use super::overlay::{Hub, Overlay, Selection};
use crate::driver::{links::peers::Peers, shared::Shared};

/// A link to a hub that is no neighbour is closed after this time. By then, the other hubs know the
/// links that replace it.
const RELAYED_CLOSED_AFTER: Duration = Duration::from_secs(3);

/// A second link is closed after this time. If the other one were dead, it would have ended by
/// then.
const DUPLICATE_CLOSED_AFTER: Duration = Duration::from_secs(15);

/// Selects the links of a hub.
#[derive(Default)]
pub(crate) struct LinkSelector {
    overlay: Overlay,
    /// Those of the addresses that are dialled; `None` for all.
    pub(crate) selection: watch::Sender<Option<Arc<Selection>>>,
    /// The reachable hubs with their stores, if the cluster is too large for a full mesh.
    pub(crate) overlay_hubs: Arc<ArcSwap<BTreeMap<ReplicaId, Uuid>>>,
    /// The time from which a link has not been needed, by its number.
    surplus_since: BTreeMap<u64, Instant>,
}

impl LinkSelector {
    pub(crate) fn set_hubs(
        &mut self,
        hubs: BTreeMap<ReplicaId, Hub>,
        shared: &Shared,
        engine: &Engine,
        peers: &mut Peers,
    ) {
        let is_hub = !shared.config.local.is_leaf;
        let Some(us) = shared.store.replica().filter(|_| is_hub) else {
            return;
        };
        let now = Instant::now();
        self.overlay.set_hubs(hubs);
        let reachable: BTreeSet<ReplicaId> = engine.reachable().collect();
        let selection = self.overlay.select(us, &reachable, now).map(Arc::new);
        if *self.selection.borrow() != selection {
            self.selection.send_replace(selection);
        }
        let with_store = |hub: &ReplicaId| Some((*hub, self.overlay.hubs.get(hub)?.store?));
        let live: BTreeMap<_, _> = reachable.iter().filter_map(with_store).collect();
        shared.clock.samples().set_overlay_hubs(live.len());
        self.overlay_hubs.store(Arc::new(live));
        self.close_surplus_links(us, engine, peers, now);
    }

    /// Selects all hubs for a while. Returns false if the cluster is a full mesh anyway.
    pub(crate) fn request_full_mesh(&mut self) -> bool {
        self.overlay.request_full_mesh(Instant::now())
    }

    fn close_surplus_links(
        &mut self,
        us: ReplicaId,
        engine: &Engine,
        peers: &mut Peers,
        now: Instant,
    ) {
        let are_linked = |one, other| engine.are_linked(one, other);
        let relayed = self.overlay.rings.relayed(us, are_linked);
        let before = std::mem::take(&mut self.surplus_since);
        let mut due = Vec::new();
        for link in peers.links().filter(|link| link.is_dialled) {
            let peer = link.id.peer;
            let delay = if relayed.contains(&peer) {
                RELAYED_CLOSED_AFTER
            } else if peers.is_duplicate(link) {
                DUPLICATE_CLOSED_AFTER
            } else {
                continue;
            };
            let since = *before.get(&link.id.number).unwrap_or(&now);
            self.surplus_since.insert(link.id.number, since);
            if now >= since + delay
                && engine.has_caught_up_with(peer)
                && peers.waiting_bytes(peer) == 0
            {
                due.push(link.id);
            }
        }
        for link in due {
            peers.finish(link);
        }
    }
}
