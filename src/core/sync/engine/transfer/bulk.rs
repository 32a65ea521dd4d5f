//! Schedules the pages of bulk data, so that other data does not wait for a backlog of them.
//!
//! A pull that has reached the bulk data of its partition is *deferred* before each page. It then
//! counts for no limit of pulls, so the other partitions can begin. This file lets it go on:
//!
//! - with a *preview*, if the peer has new writes in the partition;
//! - with a bulk page, if no other data waits for the link, and the bulk window has room.
//!
//! A deferred pull is only a slow pull, so the proof of pulls needs no new case.
//!
//! A pass leaves bulk data that is newer than its first page to the next pass, because that proof
//! does not need it. No push can forward the writes that overtake bulk data, so the puller sends
//! notices to its other peers. Readiness does not wait for the bulk data on the link of a leaf. A
//! rejoin has no such order, and a cluster with a layout defers nothing.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;

use super::{pull::Pull, pull_messages};
use crate::engine::{
    cluster_state::ClusterState,
    peers::peer::{Peer, PullReason},
    step::Step,
};

/// With more pulls than this, no further one is deferred.
pub(super) const MAX_DEFERRED_PULLS: usize = 4_096;

/// Returns the number of pulls from a peer that count for the limits.
pub(super) fn active_pulls(peer: &Peer, in_flight: &BTreeMap<u64, Pull>) -> usize {
    let is_active = |id: &&u64| !in_flight.get(id).is_some_and(Pull::is_deferred);
    peer.pulls.values().filter(is_active).count()
}

/// Lets as many deferred pulls go on as the limits allow.
pub(super) fn resume(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    in_flight: &mut BTreeMap<u64, Pull>,
) {
    let mut permits = cluster.config.max_pulls;
    let mut deferred = BTreeMap::<ReplicaId, Vec<&mut Pull>>::new();
    let mut bulk_pages = BTreeMap::<ReplicaId, usize>::new();
    for pull in in_flight.values_mut() {
        if pull.is_deferred() {
            deferred.entry(pull.peer).or_default().push(pull);
        } else {
            permits = permits.saturating_sub(1);
            if pull.reads_bulk() {
                *bulk_pages.entry(pull.peer).or_default() += 1;
            }
        }
    }
    let limit = cluster.config.max_pulls_per_peer;
    for (replica, pulls) in deferred {
        let Some(peer) = cluster.peers.up(replica) else {
            continue;
        };
        if peer.is_unresponsive {
            continue;
        }
        let active = peer.pulls.len().saturating_sub(pulls.len());
        let load = LinkLoad {
            active,
            bulk_pages: bulk_pages.get(&replica).copied().unwrap_or(0),
            max_active: limit.min(active + permits),
        };
        for pull in select(peer, pulls, load) {
            permits -= 1;
            pull_messages::request_page(step, cluster, pull);
        }
    }
}

/// The pulls from one peer that are not deferred.
#[derive(Clone, Copy, Debug)]
struct LinkLoad {
    active: usize,
    /// The number of active pulls that read bulk data.
    bulk_pages: usize,
    max_active: usize,
}

/// Returns the deferred pulls that request a page now, in order. Some of them have begun a preview.
fn select<'a>(peer: &mut Peer, mut pulls: Vec<&'a mut Pull>, load: LinkLoad) -> Vec<&'a mut Pull> {
    // A write concern or a session may wait for the claim of a parked push. Otherwise the oldest
    // pull ends first, because a pull that has to begin again fetches its unclaimed cells again.
    pulls.sort_by_key(|pull| !peer.parked.contains(pull.partition));
    let room = peer.window.bulk_pages().saturating_sub(load.bulk_pages);
    let mut has_backlog = !peer.pending.is_empty();
    let mut selected = Vec::new();
    let mut candidates = Vec::new();
    for pull in pulls {
        let has_turn = candidates.len() < room;
        let reason = peer.outdated.get(&pull.partition).copied();
        let reason = reason.filter(|reason| pull.needs_preview(*reason));
        // Previews and bulk pages alternate, or a busy partition would never get its bulk data.
        if has_turn && (reason.is_none() || pull.follows_preview()) {
            candidates.push(pull);
        } else if let Some(reason) = reason {
            let active = load.active + selected.len();
            let is_urgent = matches!(reason, PullReason::Gap | PullReason::Notice);
            if active < load.max_active && (is_urgent || active < peer.window.pulls()) {
                peer.outdated.remove(&pull.partition);
                pull.begin_preview();
                selected.push(pull);
            } else {
                has_backlog = true;
            }
        }
    }
    let active = load.active + selected.len();
    // A pending pull may wait for a pull from another peer. That must not leave this link idle.
    if !has_backlog || active == 0 {
        candidates.truncate(load.max_active.saturating_sub(active));
        selected.extend(candidates);
    }
    selected
}
