//! The running and the interrupted pulls.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{Cursor, PARTITIONS, PartitionId};
use uuid::Uuid;

use crate::{
    PageId,
    engine::{
        peers::peer::{Peer, PullReason},
        transfer::pull::Pull,
    },
};

/// All running pulls, by id.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    pub(crate) next: u64,
    pub(crate) in_flight: BTreeMap<u64, Pull>,
    /// The interrupted pulls, whose connection was lost; at most one for each partition.
    pub(crate) interrupted: BTreeMap<PartitionId, Pull>,
    /// The peer from which the newest pull began. The next peer in order goes first.
    pub(crate) last_served: Option<ReplicaId>,
}

impl Pulls {
    /// Interrupts the pulls that `selects` accepts.
    pub(crate) fn interrupt(&mut self, selects: impl Fn(&Pull) -> bool) {
        for pull in self.in_flight.values().filter(|pull| selects(pull)) {
            let alone = self
                .in_flight
                .values()
                .all(|other| other.id == pull.id || other.partition != pull.partition);
            if alone && pull.is_resumable() {
                self.interrupted.insert(pull.partition, pull.clone());
            }
        }
        self.in_flight.retain(|_, pull| !selects(pull));
    }

    /// Drops the interrupted pulls from a peer.
    pub(crate) fn forget_interrupted_from(&mut self, peer: ReplicaId) {
        self.interrupted.retain(|_, pull| pull.peer != peer);
    }

    /// Drops the interrupted pull of a partition, so that the next one begins from the start.
    pub(crate) fn forget_interrupted(&mut self, partition: PartitionId) {
        self.interrupted.remove(&partition);
    }

    /// Returns the pulls that have all pages, and wait for the horizon of their peer.
    pub(crate) fn awaiting_horizon(&self) -> Vec<u64> {
        let waiting = self
            .in_flight
            .values()
            .filter(|pull| pull.horizon_barrier.is_some());
        waiting.map(|pull| pull.id).collect()
    }

    /// Returns a new id for a transfer of any kind.
    pub(crate) const fn next_id(&mut self) -> u64 {
        let name = self.next;
        self.next += 1;
        name
    }

    /// Returns the pull that waits for this page.
    pub(crate) fn awaited(&mut self, peer: ReplicaId, id: PageId) -> Option<&mut Pull> {
        let pull = self.in_flight.get_mut(&id.pull);
        pull.filter(|pull| pull.awaits(peer, id))
    }

    pub(crate) fn is_pulling(&self, partition: PartitionId) -> bool {
        self.in_flight
            .values()
            .any(|pull| pull.partition == partition)
    }

    /// Returns the pending partition that is pulled next from a peer.
    ///
    /// Each `store` has its own order. So several nodes that pull the backlog of one slow peer get
    /// different partitions from it, and the others from each other.
    pub(crate) fn next_pending(&self, peer: &Peer, store: Uuid) -> Option<PartitionId> {
        let member_list = PartitionId::member_list();
        let mut pending = peer.pending.iter();
        let gap = pending.find(|(_, reason)| **reason == PullReason::Gap);
        let urgent = peer.pending.get_key_value(&member_list).or(gap);
        if let Some((partition, _)) = urgent {
            return Some(*partition);
        }
        if peer.pending.is_empty() || peer.pulls.len() >= peer.window.pulls() {
            return None;
        }
        let mut is_pulled = [false; PARTITIONS];
        for pull in self.in_flight.values() {
            is_pulled[pull.partition.index()] = true;
        }
        let [.., factor, offset] = *store.as_bytes();
        let free = peer
            .pending
            .keys()
            .filter(|partition| !is_pulled[partition.index()]);
        free.copied().min_by_key(|partition| {
            // An interrupted pull goes first: the peer may not have to send all of its page again.
            let interrupted = self.interrupted.get(partition);
            let is_new = interrupted.is_none();
            // But idempotency records come after the data of all partitions.
            let reads_records =
                matches!(interrupted.and_then(Pull::cursor), Some(Cursor::Records(_)));
            let rank = partition
                .get()
                .wrapping_mul(factor | 1)
                .wrapping_add(offset);
            (reads_records, is_new, rank)
        })
    }
}
