//! The known cut: the version vectors of all partitions, as this coordinator has heard them.
//!
//! It is in memory, and saved only at a clean stop. Replicas report their vectors, and the dots of
//! each forwarded write are added.
//!
//! For each partition, it also names the *source*: the replica that has the known vector.
//! Requests try the source first, so clients without a session read their own writes.
//!
//! Invariant 23: a known vector falls only in `KnownCut::lower`, between two incarnations.
//!
//! If it fell within one, a checkpoint could cover a write that a later position lacks, and the
//! client would never get it. So if a replica fails with known writes that no other replica has,
//! the coordinator begins a new incarnation. Clients may then get changes twice, and older values.
//!
//! The coordinator asks the replicas for their vectors only on demand, because constant polling
//! would grow with the square of the cluster.

use std::{
    fmt,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use grapevine_cluster::{ShardMap, driver::Driver};
use grapevine_crdt::raw::{Dot, VersionVector};
use grapevine_model::{Cut, PartitionId, PartitionSet, PartitionState};
use grapevine_store::State;
use grapevine_util::mutex::lock;
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;

/// If all reachable replicas lack some known writes for this time, the node continues without these
/// writes: it lowers the known vector.
pub const LOWER_AFTER: Duration = Duration::from_secs(5);

/// The vectors of all partitions, as this node has heard them.
pub struct KnownCut {
    shards: OnceLock<watch::Receiver<Option<Arc<ShardMap>>>>,
    inner: Mutex<KnownState>,
    /// Changes with the vectors.
    advances: watch::Sender<()>,
    /// The same for each partition, so that a write wakes only the listeners of its own.
    partition_advances: Vec<watch::Sender<()>>,
    /// Changes when a source changes or lags, and with the followed partitions.
    reroutings: watch::Sender<()>,
}

struct KnownState {
    /// The vectors, digests and sizes of remembered deletions of the user partitions.
    state: State,
    /// Rises with every change of a vector. A moment names a cut by this number.
    number: u64,
    entries: Vec<PartitionEntry>,
}

#[derive(Clone, Default)]
struct PartitionEntry {
    /// The state that a replica reported last.
    reported: Arc<PartitionState>,
    /// `None` until this node has heard of the partition.
    source: Option<Uuid>,
    /// The time since which no replica has included the known vector.
    lagging_since: Option<Instant>,
    /// The number of listeners and waiting requests that need every change at once.
    followers: usize,
}

/// Makes the known cut follow some partitions continuously, until it is dropped.
pub struct FollowGuard(Arc<KnownCut>, PartitionSet);

impl Default for KnownCut {
    fn default() -> Self {
        Self {
            shards: OnceLock::new(),
            inner: Mutex::new(KnownState {
                state: State::default(),
                number: 0,
                entries: vec![PartitionEntry::default(); PartitionSet::USER.len()],
            }),
            advances: watch::Sender::new(()),
            partition_advances: PartitionId::all().map(|_| watch::Sender::new(())).collect(),
            reroutings: watch::Sender::new(()),
        }
    }
}

impl KnownCut {
    /// Sets the driver that announces the layout. Later calls change nothing.
    pub fn set_driver(&self, driver: &Driver) {
        self.shards.get_or_init(|| driver.shards());
    }

    /// Returns true if the cluster has a layout. Otherwise the known cut is not used.
    pub(crate) fn is_used(&self) -> bool {
        self.shards.get().is_some_and(|map| map.borrow().is_some())
    }

    /// Returns the number of members; 1 without a layout.
    pub(crate) fn members(&self) -> u64 {
        let map = self.shards.get().and_then(|map| map.borrow().clone());
        map.map_or(1, |map| map.nodes.len() as u64)
    }

    /// Returns the state of the user partitions, with its number.
    pub fn state(&self) -> (State, u64) {
        let inner = lock(&self.inner);
        (inner.state.clone(), inner.number)
    }

    /// Adds an earlier cut of this incarnation: that of its store from before the layout, or the
    /// known cut from before a restart. New moments sort after its `number`.
    pub fn seed(&self, cut: &Cut, number: u64) {
        let mut inner = lock(&self.inner);
        for partition in PartitionId::user_partitions() {
            inner.join(partition, cut.vector(partition));
        }
        inner.number = inner.number.max(number) + 1;
    }

    /// Adds writes that some replica has.
    pub fn join(&self, partition: PartitionId, vector: &VersionVector) {
        if lock(&self.inner).join(partition, vector) {
            self.announce(partition);
        }
    }

    fn announce(&self, partition: PartitionId) {
        self.advances.send_replace(());
        self.partition_advances[partition.index()].send_replace(());
    }

    /// Adds the dots of a write that `replica` has made. If the partition has a source, `replica`
    /// replaces it.
    pub fn record_write(
        &self,
        replica: Uuid,
        partition: PartitionId,
        dots: impl IntoIterator<Item = Dot>,
    ) {
        let mut inner = lock(&self.inner);
        let Some(entry) = inner.entries.get_mut(partition.index()) else {
            return;
        };
        // A partition without a source gets none here. One write does not show which other writes
        // the partition has, so a replica must report its vector first.
        let previous = entry
            .source
            .as_mut()
            .map(|source| std::mem::replace(source, replica));
        drop(inner);
        if previous.is_some_and(|previous| previous != replica) {
            self.reroutings.send_replace(());
        }
        let vector = dots.into_iter().map(|dot| (dot.replica, dot.seq)).collect();
        self.join(partition, &vector);
    }

    /// Returns the states that replicas reported last, for `partitions` in ascending order.
    pub fn reported(&self, partitions: PartitionSet) -> Vec<Arc<PartitionState>> {
        let inner = lock(&self.inner);
        let reported = |id: PartitionId| Arc::clone(&inner.entries[id.index()].reported);
        partitions.iter().map(reported).collect()
    }

    /// Records the state that `replica` has reported. `required` is the known vector at the time of
    /// the request. If the replica lacks some of these writes, this returns false and leaves the
    /// known vector unchanged.
    pub fn observe(
        &self,
        replica: Uuid,
        partition: PartitionId,
        report: Arc<PartitionState>,
        required: &VersionVector,
    ) -> bool {
        let mut inner = lock(&self.inner);
        let known = Arc::clone(inner.state.partition(partition));
        let entry = &mut inner.entries[partition.index()];
        if !report.vector.includes(required) {
            entry.reported = report;
            if entry.lagging_since.is_none() {
                entry.lagging_since = Some(Instant::now());
                self.reroutings.send_replace(());
            }
            return false;
        }
        entry.lagging_since = None;
        // A write may have raised the known vector since the request.
        let is_complete = entry.source.is_none() || report.vector.includes(&known.vector);
        if is_complete && entry.source.replace(replica) != Some(replica) {
            self.reroutings.send_replace(());
        }
        let earlier = &entry.reported.vector;
        if report.vector != *earlier && earlier.includes(&report.vector) && !is_complete {
            // A later response has overtaken this one.
            return true;
        }
        entry.reported = Arc::clone(&report);
        if (known.digest, known.remembered_bytes) != (report.digest, report.remembered_bytes) {
            let state = PartitionState {
                digest: report.digest,
                remembered_bytes: report.remembered_bytes,
                ..PartitionState::clone(&known)
            };
            inner.state.set(partition, state);
        }
        if inner.join(partition, &report.vector) {
            self.announce(partition);
        }
        true
    }

    /// Returns the partitions whose replicas have lacked known writes for at least `min_duration`.
    pub fn lagging(&self, min_duration: Duration) -> PartitionSet {
        self.select(|entry| {
            entry
                .lagging_since
                .is_some_and(|since| since.elapsed() >= min_duration)
        })
    }

    /// Resets the timer of [`LOWER_AFTER`] for `partitions`. Call it when none of their replicas
    /// can be reached.
    pub fn reset_lag(&self, partitions: PartitionSet) {
        let mut inner = lock(&self.inner);
        for partition in partitions.iter() {
            inner.entries[partition.index()].lagging_since = None;
        }
    }

    /// Lowers the vectors of `partitions` to those that their replicas reported. The caller must
    /// end the incarnation first, because each moment of an incarnation includes its earlier ones.
    pub(crate) fn lower(&self, partitions: PartitionSet) {
        let mut inner = lock(&self.inner);
        for partition in partitions.iter() {
            let entry = &mut inner.entries[partition.index()];
            entry.lagging_since = None;
            let reported = PartitionState::clone(&entry.reported);
            inner.state.set(partition, reported);
            self.announce(partition);
        }
        inner.number += 1;
    }

    /// Returns the replica that has the known vector of a partition, as far as this node knows.
    pub fn source(&self, partition: PartitionId) -> Option<Uuid> {
        lock(&self.inner).entries.get(partition.index())?.source
    }

    /// Returns the partitions that no replica has reported since the start.
    pub(crate) fn unreported(&self) -> PartitionSet {
        self.select(|entry| entry.source.is_none())
    }

    /// Follows `partitions` until the guard is dropped.
    pub fn follow(self: &Arc<Self>, partitions: PartitionSet) -> FollowGuard {
        self.count_followers(partitions, 1);
        FollowGuard(Arc::clone(self), partitions)
    }

    /// Returns the partitions that are followed continuously.
    pub fn followed(&self) -> PartitionSet {
        self.select(|entry| entry.followers > 0)
    }

    /// Returns a channel that changes with the known vectors of `partitions`, and maybe others.
    pub fn advances(&self, partitions: PartitionSet) -> watch::Receiver<()> {
        match partitions.iter().next().filter(|_| partitions.len() == 1) {
            Some(partition) => self.partition_advances[partition.index()].subscribe(),
            None => self.advances.subscribe(),
        }
    }

    /// Returns a channel that changes when a source changes or lags, and with [`Self::followed`].
    pub fn reroutings(&self) -> watch::Receiver<()> {
        self.reroutings.subscribe()
    }

    fn count_followers(&self, partitions: PartitionSet, delta: isize) {
        let mut inner = lock(&self.inner);
        let mut has_changed = false;
        for partition in partitions.iter() {
            let followers = &mut inner.entries[partition.index()].followers;
            has_changed |= *followers == 0;
            *followers = followers.saturating_add_signed(delta);
            has_changed |= *followers == 0;
        }
        if has_changed {
            self.reroutings.send_replace(());
        }
    }

    fn select(&self, includes: impl Fn(&PartitionEntry) -> bool) -> PartitionSet {
        let inner = lock(&self.inner);
        let entries = PartitionId::user_partitions().zip(&inner.entries);
        let selected = entries.filter(|(_, entry)| includes(entry));
        selected.map(|(id, _)| id).collect()
    }
}

impl KnownState {
    /// Returns true if the known vector has risen.
    fn join(&mut self, partition: PartitionId, vector: &VersionVector) -> bool {
        let known = self.state.partition(partition);
        if known.vector.includes(vector) {
            return false;
        }
        let mut raised = PartitionState::clone(known);
        raised.join(vector);
        self.state.set(partition, raised);
        self.number += 1;
        true
    }
}

impl Drop for FollowGuard {
    fn drop(&mut self) {
        self.0.count_followers(self.1, -1);
    }
}

impl fmt::Debug for KnownCut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KnownCut").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq};

    use super::*;

    const PARTITION: PartitionId = PartitionId::new(7);
    const PRIMARY: Uuid = Uuid::from_u128(1);
    const BACKUP: Uuid = Uuid::from_u128(2);

    fn dot(seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq))
    }

    fn vector(known: &KnownCut) -> VersionVector {
        known.state().0.partition(PARTITION).vector.clone()
    }

    fn report(known: &KnownCut, replica: Uuid, seq: u64, required: &VersionVector) -> bool {
        let mut state = PartitionState::default();
        state.advance(dot(seq).replica, dot(seq).seq);
        known.observe(replica, PARTITION, Arc::new(state), required)
    }

    #[test]
    fn a_replica_that_lacks_known_writes_lowers_nothing_and_gets_no_requests() {
        let known = KnownCut::default();
        assert!(report(&known, BACKUP, 5, &vector(&known)));
        let before = known.state();
        assert!(!report(&known, PRIMARY, 4, &vector(&known)));
        assert_eq!(known.state(), before);
        assert_eq!(known.source(PARTITION), Some(BACKUP));
        assert_eq!(known.lagging(Duration::ZERO), PARTITION.into());

        assert!(report(&known, PRIMARY, 5, &vector(&known)));
        assert_eq!(known.source(PARTITION), Some(PRIMARY));
        assert!(known.lagging(Duration::ZERO).is_empty());
    }

    #[test]
    fn a_write_during_a_call_stays_known_and_keeps_its_replica_the_source() {
        let known = KnownCut::default();
        assert!(report(&known, BACKUP, 5, &vector(&known)));
        let required = vector(&known);
        known.record_write(BACKUP, PARTITION, [dot(6)]);
        assert!(report(&known, PRIMARY, 5, &required));
        assert!(vector(&known).covers(dot(6)));
        assert_eq!(known.source(PARTITION), Some(BACKUP));
    }
}
