//! Decides when to probe a peer: after connecting, at random intervals, when gossip shows another
//! root digest, and once all data that this node wanted from it has arrived.

use grapevine_crdt::ReplicaId;
use grapevine_model::Root;
use rand::{Rng, RngExt};

use super::{
    Now,
    core::{Engine, Step},
};
use crate::Message;

/// After a pull, a peer is probed again only if its last probe is at least this old, in
/// milliseconds.
pub(crate) const RECHECK_PERIOD_MS: u64 = 100;

/// The time of the next random probe.
#[derive(Debug, Default)]
pub(super) struct Probes {
    next_ms: Option<u64>,
}

impl Engine {
    pub(super) fn probe(&mut self, step: &mut Step<'_>, peer: ReplicaId) {
        if let Some(known) = self.peers.up(peer) {
            known.probed_ms = Some(step.now.monotonic_ms);
            known.recheck = false;
            let root = step.view.root();
            step.send(peer, Message::Probe { root });
        }
    }

    /// Handles a root digest from gossip. It may be old, so a peer that was just probed is not
    /// probed again.
    pub(super) fn gossiped(&mut self, step: &mut Step<'_>, peer: ReplicaId, root: Root) {
        let period_ms = self.config.probe_period_ms;
        let Some(known) = self.peers.known(peer) else {
            return;
        };
        let differs = !known.record_root(root, step.view, step.now);
        if differs && known.up && !probed_within(known.probed_ms, period_ms, step.now) {
            self.probe(step, peer);
        }
    }

    /// Probes a peer after all data that this node wanted from it has arrived. So both sides notice
    /// that they agree.
    pub(super) fn recheck(&mut self, step: &mut Step<'_>) {
        for replica in self.peers.all_up() {
            let due = self.peers.up(replica).is_some_and(|peer| {
                peer.recheck
                    && peer.pending.is_empty()
                    && peer.pulls.is_empty()
                    && !probed_within(peer.probed_ms, RECHECK_PERIOD_MS, step.now)
            });
            if due {
                self.probe(step, replica);
            }
        }
    }

    /// Probes a random peer about every `probe_period_ms`. The real interval is random: 75% to 125%
    /// of that time.
    pub(super) fn probe_random(&mut self, step: &mut Step<'_>, rng: &mut dyn Rng) {
        let now_ms = step.now.monotonic_ms;
        if self.probes.next_ms.is_some_and(|next_ms| now_ms < next_ms) {
            return;
        }
        let period_ms = self.config.probe_period_ms;
        let jitter_ms = rng.random_range(0..=period_ms / 2);
        let first = self.probes.next_ms.is_none();
        self.probes.next_ms = Some(now_ms + period_ms - period_ms / 4 + jitter_ms);
        let peers = self.peers.all_up();
        if !first && !peers.is_empty() {
            self.probe(step, peers[rng.random_range(0..peers.len())]);
        }
    }
}

fn probed_within(probed_ms: Option<u64>, period_ms: u64, now: Now) -> bool {
    probed_ms.is_some_and(|probed_ms| now.monotonic_ms < probed_ms.saturating_add(period_ms))
}
