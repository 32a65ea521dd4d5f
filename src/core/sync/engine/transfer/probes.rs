//! Decides when to probe a peer: after connecting, after a pull that brought something, when a
//! report does not show where a difference is (`reconcile`), and rarely at random.
//!
//! A probe that finds a difference costs the summaries of all partitions. So nodes that get their
//! writes by pushes do not probe each other.

use grapevine_crdt::raw::ReplicaId;

use super::scope;
use crate::{
    Message,
    engine::{Now, cluster_state::ClusterState, peers::peer::Peer, step::Step},
};

/// After a pull, a peer is probed again only if its last probe is at least this old, in
/// milliseconds.
pub(crate) const RECHECK_PERIOD_MS: u64 = 100;

/// That pause doubles at most this often while the probes lead to nothing.
const MAX_DOUBLINGS: u32 = 6;

/// On a slow link, probes are at least this many round trips apart.
const ROUND_TRIPS_PER_PROBE: u64 = 4;

pub(crate) fn probe(step: &mut Step<'_>, cluster: &mut ClusterState, peer: ReplicaId) {
    if let Some(known) = cluster.peers.up(peer) {
        known.probed_ms = Some(step.now.monotonic_ms);
        known.recheck = false;
        let root = scope::root(cluster, step.view, peer);
        step.send(peer, Message::Probe { root });
    }
}

/// Probes every peer, or soon if the link is slow and was just probed. A leaf does not pay for
/// the callers of this node: its own pushes and reports bring its writes.
pub(crate) fn probe_all(step: &mut Step<'_>, cluster: &mut ClusterState) {
    for replica in cluster.peers.all_up() {
        match cluster.peers.up(replica) {
            Some(peer) if peer.has_metered_link && !cluster.config.is_leaf => {}
            Some(peer) if probed_within(peer, 0, step.now) => peer.recheck = true,
            Some(_) | None => probe(step, cluster, replica),
        }
    }
}

/// Ends all pauses, and compares the data with that of each peer again.
pub(crate) fn catch_up(step: &mut Step<'_>, cluster: &mut ClusterState) {
    step.queue.end_pauses();
    for peer in cluster.peers.iter_up() {
        peer.has_compared = false;
    }
    for replica in cluster.peers.all_up() {
        probe(step, cluster, replica);
    }
}

/// Probes a peer after all data that this node wanted from it has arrived. So both sides notice
/// that they agree. `rejoin_source` is the peer of the running rejoin.
pub(crate) fn recheck(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    rejoin_source: Option<ReplicaId>,
) {
    for replica in cluster.peers.all_up() {
        let is_rejoining = rejoin_source == Some(replica);
        let Some(peer) = cluster.peers.up(replica) else {
            continue;
        };
        let pause_ms = RECHECK_PERIOD_MS << peer.rechecks.min(MAX_DOUBLINGS);
        let is_idle = peer.transfers() == 0 && !is_rejoining;
        if peer.recheck && is_idle && !probed_within(peer, pause_ms, step.now) {
            peer.rechecks += 1;
            probe(step, cluster, replica);
        }
    }
}

fn probed_within(peer: &Peer, pause_ms: u64, now: Now) -> bool {
    let pause_ms = pause_ms.max(ROUND_TRIPS_PER_PROBE * peer.window.round_trip_ms());
    let is_recent = |probed_ms: u64| now.monotonic_ms < probed_ms.saturating_add(pause_ms);
    peer.probed_ms.is_some_and(is_recent)
}
