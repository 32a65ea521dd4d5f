//! Chooses the next of the partitions that wait to be pulled from a peer.

use std::collections::BTreeMap;

use grapevine_crdt::raw::VersionVector;
use grapevine_model::{PARTITIONS, PartitionId, PartitionSet};
use uuid::Uuid;

use super::{bulk, pull::Pull};
use crate::engine::{
    View,
    peers::peer::{Peer, PullReason},
    scopes::link_view::LinkView,
};

/// Returns the pending partition that is pulled next from a peer.
///
/// Each `store` has its own order. So several nodes that pull the backlog of one slow peer get
/// different partitions from it, and the others from each other.
pub(super) fn next(
    peer: &Peer,
    store: Uuid,
    in_flight: &BTreeMap<u64, Pull>,
    interrupted: &BTreeMap<PartitionId, Pull>,
) -> Option<PartitionId> {
    let member_list = PartitionId::member_list();
    let mut pending = peer.pending.iter();
    let gap = pending.find(|(_, reason)| **reason == PullReason::Gap);
    let urgent = peer.pending.get_key_value(&member_list).or(gap);
    if let Some((partition, _)) = urgent {
        return Some(*partition);
    }
    if bulk::active_pulls(peer, in_flight) >= peer.window.pulls() {
        return None;
    }
    let mut is_pulled = [false; PARTITIONS];
    for pull in in_flight.values().filter(|pull| pull.is_exclusive()) {
        is_pulled[pull.partition.index()] = true;
    }
    let [.., factor, offset] = *store.as_bytes();
    let free = peer
        .pending
        .keys()
        .filter(|partition| !is_pulled[partition.index()]);
    free.copied().min_by_key(|partition| {
        // An interrupted pull goes first: the peer may not have to send all of its page again.
        let interrupted = interrupted.get(partition);
        let is_new = interrupted.is_none();
        // But idempotency records come after the data of all partitions.
        let reads_records = interrupted.is_some_and(Pull::reads_records);
        let rank = partition
            .get()
            .wrapping_mul(factor | 1)
            .wrapping_add(offset);
        (reads_records, is_new, rank)
    })
}

/// Returns true if a pending pull can still bring something.
pub(super) fn is_useful(
    view: &LinkView<'_>,
    peer: &Peer,
    partition: PartitionId,
    reason: PullReason,
) -> bool {
    // The vectors of a scoped link can differ for days, while a hub waits for lost writes.
    let has_fetched = |theirs: &VersionVector| {
        let mut ours = view.partition(partition).vector.clone();
        if let Some(fetched) = peer.lost_writes.fetched(partition) {
            ours.join(fetched.vector.vector());
        }
        ours.includes(theirs)
    };
    match reason {
        PullReason::Gap | PullReason::Open | PullReason::Notice | PullReason::Bootstrap => true,
        PullReason::Ahead => {
            let theirs = peer.vector(partition);
            theirs.is_none_or(|theirs| !has_fetched(theirs.vector()))
        }
        PullReason::Differs(theirs)
            if view.is_scoped()
                && PartitionSet::USER.contains(partition)
                && peer.vector(partition).is_some_and(|known| {
                    known.hash() == theirs.vector_hash && has_fetched(known.vector())
                }) =>
        {
            false
        }
        PullReason::Differs(theirs) => {
            let ours = view.summary(partition);
            let same_vector = ours.vector_hash == theirs.vector_hash;
            ours != theirs && (!same_vector || ours.open || theirs.open)
        }
    }
}
