//! The state of each peer: whether it is up, which vectors it has sent, and what to fetch from it.
//!
//! Invariants: a peer that is down has no state but the time at which it went down. The number of
//! remembered peers that are down is bounded.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use grapevine_crdt::raw::{ReplicaId, Timestamp, VersionVector};
use grapevine_model::{
    CommitRecord, Frontier, HashedVector, LeafId, PARTITIONS, PartitionId, PartitionSet,
    PartitionSummary, Root,
};
use uuid::Uuid;

use crate::{
    PeerInfo,
    engine::{
        Activity, KnownVector, Now, View,
        reports::relay_state::{RelayState, Urgency},
        scopes::{empty_ranges::EmptyRanges, suspicions::Suspicions},
        step::Step,
        transfer::pull_window::PullWindow,
        view::root_digest,
    },
};

/// How many peers are remembered after they went down. The one that was silent for longest is
/// forgotten first.
pub(crate) const MAX_PEERS_REMEMBERED: usize = 1_024;

/// Why a partition has to be pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PullReason {
    /// The peer's summary differs from ours.
    Differs(PartitionSummary),
    /// The peer has cells that its vector does not cover.
    Open,
    /// The peer reported a vector that covers writes that ours does not cover.
    Ahead,
    /// The peer has sent a notice instead of a push.
    Notice,
    /// A push of the peer was lost, and a later one has arrived.
    Gap,
    /// This node owns the partition and lacks it.
    Bootstrap,
}

impl PullReason {
    /// The reason with the greater weight is kept.
    const fn weight(self) -> u8 {
        match self {
            Self::Differs(_) => 0,
            Self::Open => 1,
            Self::Ahead => 2,
            Self::Notice => 3,
            Self::Gap => 4,
            Self::Bootstrap => 5,
        }
    }
}

/// Writes of a leaf to a partition of the system that this hub does not take (`resets`).
#[derive(Debug)]
pub(crate) struct RefusedWrites {
    pub(crate) since_ms: u64,
    /// The refusal ends if these writes arrive from a hub. Empty if no vector shows the cause.
    pub(crate) missing: VersionVector,
}

/// The state of a peer.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these flags are independent")]
pub(crate) struct Peer {
    pub(crate) up: bool,
    /// The id of its store. All incarnations share it.
    pub(crate) store: Uuid,
    /// True if the bytes on the link to it cost money.
    pub(crate) has_metered_link: bool,
    /// True if it is a leaf, and this node is its hub.
    pub(crate) is_leaf: bool,
    /// Set if it is a leaf with a key. The handshake has checked its name and its ids.
    pub(crate) leaf_id: Option<LeafId>,
    pub(crate) refused: BTreeMap<PartitionId, RefusedWrites>,
    /// Those of `rejoins` for which it has asked, as our hub.
    pub(crate) resets: BTreeSet<PartitionId>,
    /// If it is a scoped leaf: the partitions of user data that it may have to reset.
    pub(crate) lost_writes: Suspicions,
    pub(crate) empty_ranges: EmptyRanges,
    /// At a scoped leaf: the hash of the hub's unclaimed dots in each partition, and the id of the
    /// first pull that brings these cells.
    pub(crate) unclaimed: BTreeMap<PartitionId, (u128, u64)>,
    /// Its wall clock when this connection began (milliseconds since 1970).
    pub(crate) hello_unix_ms: u64,
    /// The last root digest that it sent.
    pub(crate) root: Option<Root>,
    /// The time of its last message, or at which it went down.
    pub(crate) last_heard_ms: u64,
    /// True if a transfer has stalled and nothing has arrived since. More requests would only wait
    /// in the connection, and their pages would come when nobody expects them.
    pub(crate) is_unresponsive: bool,
    /// True if a long push is arriving at this tick.
    pub(crate) is_pushing: bool,
    /// When bytes of a page last arrived.
    pub(crate) page_bytes_ms: u64,
    /// True if data has moved on the link since its progress was last measured.
    pub(crate) has_moved: bool,
    /// When it last requested a page, unless it has probed since.
    pub(crate) served_ms: Option<u64>,
    /// True once it has answered a probe.
    pub(crate) has_compared: bool,
    /// The partitions that had our vector but another summary in its last response to a probe, and
    /// the time of that response.
    pub(crate) mismatches: Option<(PartitionSet, u64)>,
    /// The time of the last probe since it came up.
    pub(crate) probed_ms: Option<u64>,
    /// True if it must be probed after all pulls from it have ended.
    pub(crate) recheck: bool,
    /// The number of such probes since the last agreement or useful transfer.
    pub(crate) rechecks: u32,
    pub(crate) window: PullWindow,
    pub(crate) relay: RelayState,
    /// The partitions to pull as soon as the limits allow it.
    pub(crate) pending: BTreeMap<PartitionId, PullReason>,
    /// The running pulls, by partition.
    pub(crate) pulls: BTreeMap<PartitionId, u64>,
    /// The partitions in which it may have writes that the running pull has not seen.
    pub(crate) outdated: BTreeMap<PartitionId, PullReason>,
    /// With a layout or a scope, the newest complete pull of each partition on this connection.
    pub(crate) completed: BTreeMap<PartitionId, u64>,
    pub(crate) parked: ParkedPushes,
    /// The number of its push records that the store has not committed yet.
    pub(crate) pushes_applying: usize,
    /// The partitions that must be rejoined before deltas can be exchanged with this peer, each
    /// with the peer's GC frontier.
    pub(crate) rejoins: BTreeMap<PartitionId, Frontier>,
    /// For each partition, the last vector that it sent in an exchange. Garbage collection does not
    /// use these, but whole reports.
    vectors: Vec<Option<KnownVector>>,
    /// For each partition, the last of our GC frontiers that a vector of the peer covered.
    cleared: BTreeMap<PartitionId, Arc<Frontier>>,
}

impl Peer {
    /// Returns the last vector of `partition` that the peer sent in an exchange.
    pub(crate) fn vector(&self, partition: PartitionId) -> Option<&KnownVector> {
        self.vectors.get(partition.index())?.as_ref()
    }

    /// Records that the peer has these writes of `partition`.
    pub(crate) fn record_vector(&mut self, partition: PartitionId, vector: KnownVector) {
        self.vectors.resize(PARTITIONS, None);
        self.vectors[partition.index()] = Some(vector);
    }

    /// Records the peer's root digest. If it equals ours, the peer has the same writes. Returns
    /// true in this case.
    pub(crate) fn record_root(&mut self, root: Root, view: &dyn View, scope: PartitionSet) -> bool {
        self.root = Some(root);
        let agrees = root == root_digest(view, scope);
        if agrees {
            self.rechecks = 0;
            self.vectors.clear();
            self.refused.clear();
            self.lost_writes.forget_missing();
            let ours = |partition| {
                scope
                    .contains(partition)
                    .then(|| KnownVector::Ours(view.partition(partition)))
            };
            self.vectors.extend(PartitionId::all().map(ours));
        }
        agrees
    }

    /// At a scoped leaf: returns true if it has its part of the hub's unclaimed cells with `hash`.
    pub(crate) fn has_pulled_unclaimed(&self, partition: PartitionId, hash: u128) -> bool {
        self.unclaimed
            .get(&partition)
            .is_some_and(|(pulled, min_pull_id)| {
                *pulled == hash && self.completed.get(&partition) >= Some(min_pull_id)
            })
    }

    /// Begins the wait before a reset, unless it has begun.
    pub(crate) fn refuse(&mut self, partition: PartitionId, missing: VersionVector, now: Now) {
        let since_ms = now.monotonic_ms;
        self.refused
            .entry(partition)
            .or_insert(RefusedWrites { since_ms, missing });
    }

    /// Forgets the vectors of the peer. Under another layout, it may have another copy.
    pub(crate) fn forget_vectors(&mut self) {
        self.vectors.clear();
        self.cleared.clear();
    }

    /// Returns true if a vector of the peer has covered our GC frontier of `partition` since the
    /// peer came up. This stays true, because an incarnation does not lose data. `reported` is the
    /// vector in its report.
    pub(crate) fn covers_frontier(
        &mut self,
        partition: PartitionId,
        frontier: &Arc<Frontier>,
        reported: Option<&VersionVector>,
    ) -> bool {
        if frontier.is_empty() {
            return true;
        }
        let checked = self.cleared.get(&partition);
        if checked.is_some_and(|checked| Arc::ptr_eq(checked, frontier)) {
            return true;
        }
        let exchanged = self.vector(partition).map(KnownVector::vector);
        let mut vectors = exchanged.into_iter().chain(reported);
        let clears = vectors.any(|vector| vector.includes(&frontier.vector));
        if clears {
            self.cleared.insert(partition, Arc::clone(frontier));
        }
        clears
    }

    /// Returns the number of partitions that this node fetches from the peer, or has to fetch.
    pub(crate) fn transfers(&self) -> usize {
        self.pending.len() + self.pulls.len() + self.rejoins.len()
    }

    /// Asks for a probe after the running transfers, with the shortest pause.
    pub(crate) const fn recheck_soon(&mut self) {
        self.recheck = true;
        self.rechecks = 0;
    }

    /// Records that the running pull of a partition may lack writes. A notice is never replaced,
    /// because it is the only reason for which another pull follows.
    pub(crate) fn mark_outdated(&mut self, partition: PartitionId, reason: PullReason) {
        let rank = |reason: PullReason| (reason == PullReason::Notice, reason.weight());
        let current = self.outdated.entry(partition).or_insert(reason);
        if rank(reason) >= rank(*current) {
            *current = reason;
        }
    }

    pub(crate) fn schedule_pull(&mut self, partition: PartitionId, reason: PullReason) {
        if self.pulls.contains_key(&partition) {
            self.recheck |= reason != PullReason::Notice;
            return self.mark_outdated(partition, reason);
        }
        let current = self.pending.entry(partition).or_insert(reason);
        if reason.weight() >= current.weight() {
            *current = reason;
        }
    }
}

/// One record of a push.
#[derive(Debug)]
pub(crate) struct ReceivedPush {
    pub(crate) sender: ReplicaId,
    /// The clock of the sender.
    pub(crate) announced: Timestamp,
    pub(crate) record: CommitRecord,
}

/// Pushes that wait for the end of a pull, in the order of their arrival.
#[derive(Debug, Default)]
pub(crate) struct ParkedPushes {
    records: BTreeMap<PartitionId, Vec<ReceivedPush>>,
    count: usize,
    bytes: usize,
}

/// Maximum number of bytes of values that are parked for one peer.
const MAX_PARKED_BYTES: usize = 16 * 1024 * 1024;

impl ParkedPushes {
    /// Parks a record. Returns false if there is no room.
    pub(crate) fn park(&mut self, push: ReceivedPush, limit: usize) -> bool {
        let bytes = push.record.weight();
        let fits = self.count < limit && self.bytes + bytes <= MAX_PARKED_BYTES;
        if fits {
            self.count += 1;
            self.bytes += bytes;
            let records = self.records.entry(push.record.partition).or_default();
            records.push(push);
        }
        fits
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.records.contains_key(&partition)
    }

    pub(crate) fn take(&mut self, partition: PartitionId) -> Vec<ReceivedPush> {
        let records = self.records.remove(&partition).unwrap_or_default();
        self.count -= records.len();
        self.bytes -= records
            .iter()
            .map(|queued| queued.record.weight())
            .sum::<usize>();
        records
    }
}

/// All peers known since the start.
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<ReplicaId, Peer>);

impl Peers {
    /// Returns the peer, if it is up.
    pub(crate) fn up(&mut self, replica: ReplicaId) -> Option<&mut Peer> {
        self.0.get_mut(&replica).filter(|peer| peer.up)
    }

    /// Returns the peer, up or not.
    pub(crate) fn known(&mut self, replica: ReplicaId) -> Option<&mut Peer> {
        self.0.get_mut(&replica)
    }

    /// Returns the peer, up or not.
    pub(crate) fn get(&self, replica: ReplicaId) -> Option<&Peer> {
        self.0.get(&replica)
    }

    /// Like [`Self::up`], for reading.
    pub(crate) fn connected(&self, replica: ReplicaId) -> Option<&Peer> {
        self.get(replica).filter(|peer| peer.up)
    }

    pub(crate) fn is_up(&self, replica: ReplicaId) -> bool {
        self.get(replica).is_some_and(|peer| peer.up)
    }

    /// Marks a peer as up. Forgets its earlier vectors, because they may no longer be true: its
    /// machine may have gone back to a snapshot, for example.
    pub(crate) fn connect(&mut self, info: &PeerInfo, we_are_leaf: bool, now: Now) {
        let peer = self.0.entry(info.replica).or_default();
        *peer = Peer {
            up: true,
            store: info.store,
            hello_unix_ms: info.unix_ms,
            has_metered_link: info.is_leaf || we_are_leaf,
            is_leaf: info.is_leaf && !we_are_leaf,
            leaf_id: (info.is_leaf && LeafId::is_leaf(info.replica))
                .then(|| LeafId::new(&info.name)),
            last_heard_ms: now.monotonic_ms,
            pushes_applying: peer.pushes_applying,
            relay: RelayState::new(now),
            ..Peer::default()
        };
    }

    /// Marks a peer as down and drops all work with it.
    pub(crate) fn disconnect(&mut self, replica: ReplicaId, now: Now) {
        if let Some(peer) = self.up(replica) {
            *peer = Peer {
                last_heard_ms: now.monotonic_ms,
                pushes_applying: peer.pushes_applying,
                ..Peer::default()
            };
        }
        let down = self.0.iter().filter(|(_, peer)| !peer.up);
        if down.clone().count() > MAX_PEERS_REMEMBERED {
            let oldest = down.min_by_key(|(_, peer)| peer.last_heard_ms);
            if let Some(oldest) = oldest.map(|(replica, _)| *replica) {
                self.0.remove(&oldest);
            }
        }
    }

    /// Returns the peers that are up, ordered by replica id.
    pub(crate) fn all_up(&self) -> Vec<ReplicaId> {
        let up = self.0.iter().filter(|(_, peer)| peer.up);
        up.map(|(replica, _)| *replica).collect()
    }

    /// Returns the leaves that are up, ordered by replica id.
    pub(crate) fn leaves(&self) -> impl Iterator<Item = (ReplicaId, &Peer)> {
        let leaves = self.0.iter().filter(|(_, peer)| peer.is_leaf);
        leaves.map(|(replica, peer)| (*replica, peer))
    }

    pub(crate) fn iter_up(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.0.values_mut().filter(|peer| peer.up)
    }

    /// Returns the peers, up or not.
    pub(crate) fn all(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.0.keys().copied()
    }

    /// Returns the last vector of `partition` that a peer sent in an exchange.
    pub(crate) fn vector(
        &self,
        replica: ReplicaId,
        partition: PartitionId,
    ) -> Option<&KnownVector> {
        self.get(replica)?.vector(partition)
    }

    /// Records a peer's version vector of a partition.
    pub(crate) fn record_vector(
        &mut self,
        step: &Step<'_>,
        peer: ReplicaId,
        partition: PartitionId,
        vector: HashedVector,
    ) {
        if let Some(peer) = self.up(peer) {
            let ours = step.view.partition(partition);
            peer.record_vector(partition, KnownVector::new(vector, ours));
        }
    }

    /// Records what the link to a peer does. While bytes of a page arrive, no transfer from the
    /// peer is stalled, because the other pages may wait behind that one.
    pub(crate) fn record_activity(&mut self, now: Now, replica: ReplicaId, activity: Activity) {
        let Some(peer) = self.up(replica) else {
            return;
        };
        peer.is_pushing |= activity.push;
        peer.has_moved |= activity.page || activity.sending;
        if activity.congested {
            peer.relay.record_congestion(now);
        }
        if activity.page {
            peer.page_bytes_ms = now.monotonic_ms;
        }
    }

    /// Records that a stored report or a link has changed.
    pub(crate) fn schedule_relay(&mut self, urgency: Urgency) {
        for peer in self.iter_up() {
            peer.relay.schedule(urgency);
        }
    }

    /// Pulls a partition from a peer whose push could not be applied.
    pub(crate) fn schedule_gap(&mut self, sender: ReplicaId, partition: PartitionId) {
        if let Some(peer) = self.up(sender) {
            peer.schedule_pull(partition, PullReason::Gap);
        }
    }

    /// Returns true if the pull `min_pull_id`, or a later one, is complete. Then this node
    /// has every cell that the peer had in the partition when that id was allocated.
    pub(crate) fn has_pulled_since(
        &self,
        replica: ReplicaId,
        partition: PartitionId,
        min_pull_id: u64,
    ) -> bool {
        let completed = self
            .get(replica)
            .and_then(|peer| peer.completed.get(&partition));
        completed.is_some_and(|id| *id >= min_pull_id)
    }

    /// Returns the partitions that are fetched from some peer, or have to be.
    pub(crate) fn transferring(&self) -> PartitionSet {
        let peers = self.0.values().filter(|peer| peer.up);
        let partitions = peers.flat_map(|peer| {
            let pulls = peer.pending.keys().chain(peer.pulls.keys());
            pulls.chain(peer.rejoins.keys()).copied()
        });
        partitions.collect()
    }
}
