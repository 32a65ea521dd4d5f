//! The state of each peer: whether it is up, what it last reported, and what to fetch from it.
//!
//! Invariants: a report contains no more than the peer itself reported since it last came up. It
//! stays while the peer is down, because an incarnation does not lose data. Nothing is pending,
//! pulled or parked for a peer that is down. The number of remembered peers that are down is
//! bounded.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::{ReplicaId, Timestamp};
use grapevine_model::{
    CommitRecord, Frontier, HashedVector, PARTITIONS, PartitionId, PartitionSummary, Root,
};
use uuid::Uuid;

use super::{
    Now, PeerStatus, View,
    report::{Report, ReportedVector},
};

/// How many peers are remembered after they went down. The one that was silent for longest is
/// forgotten first.
pub(crate) const MAX_PEERS_REMEMBERED: usize = 1_024;

/// Why a partition has to be pulled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PullReason {
    /// The peer's summary differs from ours.
    Differs(PartitionSummary),
    /// The peer has cells that its vector does not cover.
    Open,
    /// The peer reported a vector that covers writes that ours does not cover.
    Ahead,
    /// A push of the peer was lost, and a later one has arrived.
    Gap,
}

impl PullReason {
    /// The reason with the greater weight is kept.
    const fn weight(self) -> u8 {
        match self {
            Self::Differs(_) => 0,
            Self::Open => 1,
            Self::Ahead => 2,
            Self::Gap => 3,
        }
    }
}

/// The state of a peer.
#[derive(Debug, Default)]
pub(super) struct Peer {
    pub(super) up: bool,
    /// The id of its store. All incarnations share it.
    pub(super) store: Uuid,
    pub(super) root: Option<Root>,
    pub(super) last_heard_ms: u64,
    /// The time of the last probe since it came up.
    pub(super) probed_ms: Option<u64>,
    /// True if it must be probed after all pulls from it have ended.
    pub(super) recheck: bool,
    /// The partitions to pull as soon as the limits allow it.
    pub(super) pending: BTreeMap<PartitionId, PullReason>,
    /// The running pulls, by partition.
    pub(super) pulls: BTreeMap<PartitionId, u64>,
    pub(super) parked: ParkedPushes,
    /// The number of its push records that the store has not committed yet.
    pub(super) pushes_applying: usize,
    /// The partitions that must be rejoined before deltas can be exchanged with this peer, each
    /// with the peer's GC frontier.
    pub(super) rejoins: BTreeMap<PartitionId, Frontier>,
    reports: Vec<Report>,
    /// For each partition, the last of our GC frontiers that a report of the peer covered since it
    /// came up.
    cleared: BTreeMap<PartitionId, Arc<Frontier>>,
}

impl Peer {
    /// A peer that has reported nothing yet.
    fn unknown() -> Self {
        Self {
            reports: vec![Report::NOTHING; PARTITIONS],
            ..Self::default()
        }
    }

    pub(super) fn report(&self, partition: PartitionId) -> &Report {
        &self.reports[partition.index()]
    }

    /// Records that the peer has the same writes in `partition` as this node has now.
    pub(super) fn record_ours(
        &mut self,
        partition: PartitionId,
        view: &dyn View,
        now: Now,
        unclaimed: bool,
    ) {
        self.reports[partition.index()] = Report {
            reported: ReportedVector::Ours(view.partition(partition)),
            unclaimed,
            reported_ms: now.monotonic_ms,
        };
    }

    /// Records that the peer has the writes that `vector` covers.
    pub(super) fn record_vector(
        &mut self,
        partition: PartitionId,
        mut vector: HashedVector,
        view: &dyn View,
        now: Now,
        unclaimed: bool,
    ) {
        let ours = view.partition(partition);
        let reported = if ours.vector == *vector.vector() {
            ReportedVector::Ours(ours)
        } else {
            // The vector is kept for each peer and partition and compared often, so it shares
            // memory with ours.
            vector.share_settled(&ours.vector);
            ReportedVector::Vector(vector)
        };
        self.reports[partition.index()] = Report {
            reported,
            unclaimed,
            reported_ms: now.monotonic_ms,
        };
    }

    /// Like [`Self::record_vector`], but joins the vector with the earlier report. This is wrong.
    /// Simulations use it to show why.
    pub(super) fn record_joined_vector(
        &mut self,
        partition: PartitionId,
        mut vector: HashedVector,
        view: &dyn View,
        now: Now,
        unclaimed: bool,
    ) {
        if let Some(before) = self.report(partition).hashed() {
            vector.join(&before);
        }
        self.record_vector(partition, vector, view, now, unclaimed);
    }

    /// Records the peer's root digest. If it equals ours, the peer has the same writes. Returns
    /// true in this case.
    pub(super) fn record_root(&mut self, root: Root, view: &dyn View, now: Now) -> bool {
        self.root = Some(root);
        let agrees = root == view.root();
        if agrees {
            for partition in PartitionId::all() {
                self.record_ours(partition, view, now, view.summary(partition).open);
            }
        }
        agrees
    }

    /// Returns true if a report of the peer has covered our GC frontier of `partition` since the
    /// peer came up. This stays true, because an incarnation does not lose data.
    pub(super) fn clears(&mut self, partition: PartitionId, frontier: &Arc<Frontier>) -> bool {
        if frontier.is_empty() {
            return true;
        }
        let checked = self.cleared.get(&partition);
        if checked.is_some_and(|checked| Arc::ptr_eq(checked, frontier)) {
            return true;
        }
        let reported = self.report(partition).vector();
        let clears = reported.is_some_and(|vector| vector.includes(&frontier.vector));
        if clears {
            self.cleared.insert(partition, Arc::clone(frontier));
        }
        clears
    }

    pub(super) fn schedule_pull(&mut self, partition: PartitionId, reason: PullReason) {
        if self.pulls.contains_key(&partition) {
            self.recheck = true;
            return;
        }
        let current = self.pending.entry(partition).or_insert(reason);
        if reason.weight() >= current.weight() {
            *current = reason;
        }
    }

    fn lag(&self, view: &dyn View) -> Option<u64> {
        PartitionId::all()
            .zip(&self.reports)
            .try_fold(0_u64, |lag, (partition, report)| {
                let ours = view.partition(partition);
                let behind = report.vector()?.lag_behind(&ours.vector);
                Some(lag.saturating_add(behind))
            })
    }

    fn status(&self, replica: ReplicaId, view: &dyn View, now: Now) -> PeerStatus {
        let agrees = self.root == Some(view.root());
        PeerStatus {
            replica,
            up: self.up,
            agrees,
            lag: if agrees { Some(0) } else { self.lag(view) },
            pending: self.pending.len() + self.pulls.len() + self.rejoins.len(),
            last_heard_ms: now.monotonic_ms.saturating_sub(self.last_heard_ms),
        }
    }
}

/// Pushes that wait for the end of a pull, in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct ParkedPushes {
    records: BTreeMap<PartitionId, Vec<(Timestamp, CommitRecord)>>,
    count: usize,
    bytes: usize,
}

/// Maximum number of bytes of values that are parked for one peer.
const MAX_PARKED_BYTES: usize = 16 * 1024 * 1024;

impl ParkedPushes {
    /// Parks a record. Returns false if there is no room.
    pub(super) fn park(
        &mut self,
        announced: Timestamp,
        record: CommitRecord,
        limit: usize,
    ) -> bool {
        let bytes = record.weight();
        let fits = self.count < limit && self.bytes + bytes <= MAX_PARKED_BYTES;
        if fits {
            self.count += 1;
            self.bytes += bytes;
            let records = self.records.entry(record.partition).or_default();
            records.push((announced, record));
        }
        fits
    }

    pub(super) fn take(&mut self, partition: PartitionId) -> Vec<(Timestamp, CommitRecord)> {
        let records = self.records.remove(&partition).unwrap_or_default();
        self.count -= records.len();
        self.bytes -= records
            .iter()
            .map(|(_, record)| record.weight())
            .sum::<usize>();
        records
    }
}

/// All peers known since the start.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<ReplicaId, Peer>);

impl Peers {
    /// Returns the peer, if it is up.
    pub(super) fn up(&mut self, replica: ReplicaId) -> Option<&mut Peer> {
        self.0.get_mut(&replica).filter(|peer| peer.up)
    }

    /// Returns the peer, up or not.
    pub(super) fn known(&mut self, replica: ReplicaId) -> Option<&mut Peer> {
        self.0.get_mut(&replica)
    }

    /// Marks a peer as up. Forgets its earlier reports, because they may no longer be true: its
    /// machine may have been restored from a backup, for example.
    pub(super) fn connect(&mut self, replica: ReplicaId, store: Uuid, now: Now, forgets: bool) {
        let peer = self.0.entry(replica).or_insert_with(Peer::unknown);
        peer.up = true;
        peer.store = store;
        if forgets {
            peer.reports.fill(Report::NOTHING);
            peer.cleared.clear();
        }
        peer.last_heard_ms = now.monotonic_ms;
    }

    /// Marks a peer as down and drops all work with it. Its reports stay.
    pub(super) fn disconnect(&mut self, replica: ReplicaId) {
        if let Some(peer) = self.0.get_mut(&replica) {
            peer.up = false;
            peer.probed_ms = None;
            peer.recheck = false;
            peer.pending.clear();
            peer.pulls.clear();
            peer.rejoins.clear();
            peer.parked = ParkedPushes::default();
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
    pub(super) fn all_up(&self) -> Vec<ReplicaId> {
        let up = self.0.iter().filter(|(_, peer)| peer.up);
        up.map(|(replica, _)| *replica).collect()
    }

    /// Returns the peer's last report on `partition` since the start of this node, whether the peer
    /// is up or not.
    pub(super) fn report(&self, replica: ReplicaId, partition: PartitionId) -> &Report {
        let peer = self.0.get(&replica);
        peer.map_or(&Report::NOTHING, |peer| peer.report(partition))
    }

    /// Returns the time of the last message from a peer that is down. `None` if it is up, or was
    /// never up since the start of this node.
    pub(super) fn away_since(&self, replica: ReplicaId) -> Option<u64> {
        let peer = self.0.get(&replica).filter(|peer| !peer.up);
        peer.map(|peer| peer.last_heard_ms)
    }

    pub(super) fn statuses(&self, view: &dyn View, now: Now) -> Vec<PeerStatus> {
        self.0
            .iter()
            .map(|(replica, peer)| peer.status(*replica, view, now))
            .collect()
    }
}
