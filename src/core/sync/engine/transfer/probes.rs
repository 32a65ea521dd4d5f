//! Decides when to probe a peer: after connecting, after a pull that brought something, when a
//! report does not show where a difference is (`reconcile`), and rarely at random.
//!
//! A probe that finds a difference costs the summaries of all partitions. So nodes that get their
//! writes by pushes do not probe each other.

use grapevine_crdt::raw::ReplicaId;
use rand::{Rng, RngExt};

use crate::{
    Message,
    engine::{Engine, Now, peers::peer::Peer, state::pauses::TransferPauses, step::Step},
};

/// After a pull, a peer is probed again only if its last probe is at least this old, in
/// milliseconds.
pub(crate) const RECHECK_PERIOD_MS: u64 = 100;

/// That pause doubles at most this often while the probes lead to nothing.
const MAX_DOUBLINGS: u32 = 6;

/// On a slow link, probes are at least this many round trips apart.
const ROUND_TRIPS_PER_PROBE: u64 = 4;

impl Engine {
    pub(crate) fn probe(&mut self, step: &mut Step<'_>, peer: ReplicaId) {
        if let Some(known) = self.peers.up(peer) {
            known.probed_ms = Some(step.now.monotonic_ms);
            known.recheck = false;
            let root = self.shared_root(step.view, peer);
            step.send(peer, Message::Probe { root });
        }
    }

    /// Probes every peer, or soon if the link is slow and was just probed. A metered peer does not
    /// pay for the callers of this node: its own pushes and reports bring its writes.
    pub(crate) fn probe_all(&mut self, step: &mut Step<'_>) {
        for replica in self.peers.all_up() {
            match self.peers.up(replica) {
                Some(peer) if peer.is_metered && !self.config.metered => {}
                Some(peer) if probed_within(peer, 0, step.now) => peer.recheck = true,
                Some(_) | None => self.probe(step, replica),
            }
        }
    }

    /// Ends all pauses, and compares the data with that of each peer again.
    pub(crate) fn catch_up(&mut self, step: &mut Step<'_>) {
        self.pauses = TransferPauses::default();
        for peer in self.peers.iter_up() {
            peer.has_compared = false;
        }
        for replica in self.peers.all_up() {
            self.probe(step, replica);
        }
    }

    /// Returns true if this node has fetched all that a comparison with the peer has found.
    #[must_use]
    pub fn has_caught_up_with(&self, replica: ReplicaId) -> bool {
        let peer = self.peers.get(replica);
        peer.is_none_or(|peer| peer.has_compared && peer.transfers() == 0)
    }

    /// Probes a peer after all data that this node wanted from it has arrived. So both sides notice
    /// that they agree.
    pub(crate) fn recheck(&mut self, step: &mut Step<'_>) {
        for replica in self.peers.all_up() {
            let is_rejoining = self.is_rejoining_from(replica);
            let Some(peer) = self.peers.up(replica) else {
                continue;
            };
            let pause_ms = RECHECK_PERIOD_MS << peer.rechecks.min(MAX_DOUBLINGS);
            let is_idle = peer.transfers() == 0 && !is_rejoining;
            if peer.recheck && is_idle && !probed_within(peer, pause_ms, step.now) {
                peer.rechecks += 1;
                self.probe(step, replica);
            }
        }
    }

    /// Probes a random peer about once in a refresh period. Only this finds a damaged partition in
    /// a cluster that never rests. Metered links are left out.
    pub(crate) fn probe_random(&mut self, step: &mut Step<'_>, rng: &mut dyn Rng) {
        let now_ms = step.now.monotonic_ms;
        if self.next_probe_ms.is_some_and(|next_ms| now_ms < next_ms) {
            return;
        }
        let period_ms = self.config.refresh_period_ms;
        let jitter_ms = rng.random_range(0..=period_ms / 2);
        let first = self.next_probe_ms.is_none();
        self.next_probe_ms = Some(now_ms + period_ms - period_ms / 4 + jitter_ms);
        let mut peers = self.peers.all_up();
        peers.retain(|peer| self.peers.get(*peer).is_some_and(|peer| !peer.is_metered));
        if !first && !peers.is_empty() {
            self.probe(step, peers[rng.random_range(0..peers.len())]);
        }
    }
}

fn probed_within(peer: &Peer, pause_ms: u64, now: Now) -> bool {
    let pause_ms = pause_ms.max(ROUND_TRIPS_PER_PROBE * peer.window.round_trip_ms());
    let is_recent = |probed_ms: u64| now.monotonic_ms < probed_ms.saturating_add(pause_ms);
    peer.probed_ms.is_some_and(is_recent)
}
