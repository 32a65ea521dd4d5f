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

use grapevine_crdt::raw::ReplicaId;

use super::overlay::Hub;
use crate::driver::event_loop::EventLoop;

/// A link to a hub that is no neighbour is closed after this time. By then, the other hubs know the
/// links that replace it.
const RELAYED_CLOSED_AFTER: Duration = Duration::from_secs(3);

/// A second link is closed after this time. If the other one were dead, it would have ended by
/// then.
const DUPLICATE_CLOSED_AFTER: Duration = Duration::from_secs(15);

impl EventLoop {
    pub(crate) fn follow_overlay(&mut self, mut hubs: BTreeMap<ReplicaId, Hub>) {
        let is_hub = !self.shared.config.local.is_leaf;
        let Some(us) = self.shared.store.replica().filter(|_| is_hub) else {
            return;
        };
        if self.shared.shards.borrow().is_some() {
            hubs.clear();
        }
        let now = Instant::now();
        self.overlay.set_hubs(hubs);
        let reachable: BTreeSet<ReplicaId> = self.engine.reachable().collect();
        let selection = self.overlay.select(us, &reachable, now).map(Arc::new);
        if *self.shared.selection.borrow() != selection {
            self.shared.selection.send_replace(selection);
        }
        let with_store = |hub: &ReplicaId| Some((*hub, self.overlay.hubs.get(hub)?.store?));
        let live: BTreeMap<_, _> = reachable.iter().filter_map(with_store).collect();
        self.shared.clock.samples().set_overlay_hubs(live.len());
        self.shared.overlay_hubs.store(Arc::new(live));
        self.close_surplus_links(us, now);
    }

    fn close_surplus_links(&mut self, us: ReplicaId, now: Instant) {
        let are_linked = |one, other| self.engine.are_linked(one, other);
        let relayed = self.overlay.rings.relayed(us, are_linked);
        let before = std::mem::take(&mut self.surplus_since);
        let mut due = Vec::new();
        for link in self.peers.links().filter(|link| link.is_dialled) {
            let peer = link.id.peer;
            let delay = if relayed.contains(&peer) {
                RELAYED_CLOSED_AFTER
            } else if self.peers.is_duplicate(link) {
                DUPLICATE_CLOSED_AFTER
            } else {
                continue;
            };
            let since = *before.get(&link.id.number).unwrap_or(&now);
            self.surplus_since.insert(link.id.number, since);
            if now >= since + delay
                && self.engine.has_caught_up_with(peer)
                && self.peers.waiting_bytes(peer) == 0
            {
                due.push(link.id);
            }
        }
        for link in due {
            self.peers.finish(link);
        }
    }
}
