//! The call `Vectors`, with which a coordinator updates its known cut.
//!
//! A request has a fingerprint of what the coordinator last heard of each partition. The replica
//! returns the partitions that differ, so it keeps no state between two calls.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use grapevine_cluster::{
    ShardMap,
    calls::{Call, Handler, LONG_POLL},
};
use grapevine_data::ServiceError;
use grapevine_model::{
    CompactVector, MAX_VECTOR_ENTRIES, PartitionId, PartitionSet, PartitionState,
};
use grapevine_requests::{Routes, ServiceCall, ServiceCallError};
use grapevine_store::State;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use crate::{Coordinator, ReadServer};

/// The time for a response that does not wait.
const VECTORS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for which a replica waits for a change.
const MAX_CHANGE_WAIT: Duration = LONG_POLL.saturating_mul(5);

/// The number of whole vectors in one response. In an old cluster, each has thousands of entries.
const WHOLE_VECTORS_PER_CALL: usize = 8;
/// A vector of at most this length is always sent whole.
const SHORT_VECTOR_ENTRIES: usize = 64;

/// Asks for the partitions that have changed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VectorsCall {
    partitions: PartitionSet,
    /// One for each partition, in ascending order.
    fingerprints: Vec<u64>,
    /// True if the replica waits until a partition differs.
    waits: bool,
    /// True if the response names all entries. Otherwise it leaves out the settled ones, of which
    /// the coordinator has heard before.
    is_whole: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VectorsResponse {
    changed: BTreeMap<PartitionId, PartitionReport>,
    /// The partitions of the request that the node does not have.
    absent: PartitionSet,
}

/// The part of a [`PartitionState`] that a coordinator needs.
#[derive(Debug, Serialize, Deserialize)]
struct PartitionReport {
    vector: CompactVector,
    digest: u128,
    remembered_bytes: u64,
}

/// The partitions that a refresh could not update.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StalePartitions {
    /// No replica responded.
    pub(crate) unreachable: PartitionSet,
    /// All replicas that responded lack known writes.
    pub(crate) lagging: PartitionSet,
}

impl Call for VectorsCall {
    const NAME: &'static str = "vectors";
    type Response = VectorsResponse;
    type Error = ServiceError;
}

impl ServiceCall for VectorsCall {}

impl Handler<VectorsCall> for ReadServer {
    async fn handle(&self, call: VectorsCall) -> Result<VectorsResponse, ServiceError> {
        let deadline = Instant::now() + MAX_CHANGE_WAIT;
        let mut commits = self.local.store.changes();
        loop {
            commits.borrow_and_update();
            let response = call.compare(self.local.store.snapshot().state());
            if !call.waits || !response.changed.is_empty() || !response.absent.is_empty() {
                return Ok(response);
            }
            let changed = self
                .local
                .unless_closing(timeout_at(deadline, commits.changed()));
            if !matches!(changed.await?, Ok(Ok(()))) {
                return Ok(response);
            }
        }
    }
}

impl VectorsCall {
    fn compare(&self, state: &State) -> VectorsResponse {
        let absent = self.partitions.difference(state.whole());
        let requested = self.partitions.iter().zip(&self.fingerprints);
        let changed = requested.filter_map(|(id, theirs)| {
            let ours = state.partition(id);
            let differs = !absent.contains(id) && fingerprint(ours) != *theirs;
            differs.then(|| (id, PartitionReport::new(ours, self.is_whole)))
        });
        VectorsResponse {
            changed: changed.collect(),
            absent,
        }
    }
}

impl PartitionReport {
    fn new(state: &PartitionState, is_whole: bool) -> Self {
        Self {
            vector: if is_whole || state.vector.len() <= SHORT_VECTOR_ENTRIES {
                CompactVector::whole(&state.vector)
            } else {
                CompactVector::naming(&state.hashed(), state.vector.recent())
            },
            digest: state.digest,
            remembered_bytes: state.remembered_bytes,
        }
    }

    /// Returns the reported state; `None` if `known` differs in entries that the report leaves out.
    fn resolve(&self, known: &PartitionState) -> Option<Arc<PartitionState>> {
        self.vector.check(MAX_VECTOR_ENTRIES).ok()?;
        let mut vector = self.vector.resolve(&known.hashed())?;
        vector.share_settled(&known.vector);
        Some(Arc::new(PartitionState {
            vector_hash: vector.hash(),
            vector: vector.into_vector(),
            digest: self.digest,
            remembered_bytes: self.remembered_bytes,
            ..PartitionState::default()
        }))
    }
}

/// Returns 64 bits that change with every field of a [`PartitionReport`].
fn fingerprint(state: &PartitionState) -> u64 {
    let hash = (state.vector_hash ^ state.digest) >> 64;
    u64::try_from(hash).expect("64 bits are left") ^ state.remembered_bytes
}

impl StalePartitions {
    pub(crate) fn is_empty(self) -> bool {
        self.unreachable.is_empty() && self.lagging.is_empty()
    }
}

type ReportedStates = Vec<(PartitionId, Arc<PartitionState>)>;

impl Coordinator {
    /// Updates the known vectors of `partitions`, each from the first replica that includes it.
    /// That is one round of calls while the sources respond.
    pub(crate) fn refresh(&self, partitions: PartitionSet) -> BoxFuture<'_, StalePartitions> {
        let candidates = partitions.iter().map(|id| (id, self.router.candidates(id)));
        Box::pin(self.refresh_from(candidates.collect()))
    }

    /// Like [`Self::refresh`], with the replicas of each partition in the given order.
    pub(super) async fn refresh_from(
        &self,
        mut pending: BTreeMap<PartitionId, Vec<Uuid>>,
    ) -> StalePartitions {
        let mut responded = PartitionSet::EMPTY;
        for attempt in 0.. {
            let mut routes = Routes::new();
            for (partition, candidates) in &pending {
                if let Some(replica) = candidates.get(attempt) {
                    routes.entry(*replica).or_default().insert(*partition);
                }
            }
            if routes.is_empty() {
                break;
            }
            let calls = routes
                .iter()
                .map(|(to, ids)| self.update_from(*to, *ids, false));
            let outcomes = join_all(calls).await;
            for (partitions, stale) in routes.values().zip(outcomes) {
                let reported = partitions.difference(stale.unreachable);
                responded = responded.union(reported);
                for partition in reported.difference(stale.lagging).iter() {
                    pending.remove(&partition);
                }
            }
        }
        let stale: PartitionSet = pending.into_keys().collect();
        self.router.known.reset_lag(stale.difference(responded));
        StalePartitions {
            unreachable: stale.difference(responded),
            lagging: stale.intersection(responded),
        }
    }

    /// Updates the known vectors of `partitions` from one replica. With `waits`, the replica
    /// responds when one of them has changed.
    pub(super) async fn update_from(
        &self,
        replica: Uuid,
        partitions: PartitionSet,
        waits: bool,
    ) -> StalePartitions {
        let (required, _) = self.router.known.state();
        let mut stale = StalePartitions {
            unreachable: partitions,
            lagging: PartitionSet::EMPTY,
        };
        let reports = self.fetch_reports(replica, partitions, waits).await;
        for (partition, report) in reports.unwrap_or_default() {
            if report.vector.is_empty() && self.is_new_here(replica, partition) {
                continue;
            }
            stale.unreachable.remove(partition);
            let required = &required.partition(partition).vector;
            if !(self.router.known).observe(replica, partition, report, required) {
                stale.lagging.insert(partition);
            }
        }
        stale
    }

    /// Returns true if `replica` is this node, and has joined after the layout. It has every
    /// partition for a moment, but knows nothing of the data.
    fn is_new_here(&self, replica: Uuid, partition: PartitionId) -> bool {
        let is_new =
            |map: Arc<ShardMap>| map.local == replica && map.layout.member(replica).is_none();
        self.router.known.source(partition).is_none() && self.router.map().is_some_and(is_new)
    }

    /// Returns the states of those of `partitions` that `replica` has.
    pub(super) fn fetch_reports(
        &self,
        replica: Uuid,
        partitions: PartitionSet,
        waits: bool,
    ) -> BoxFuture<'_, Result<ReportedStates, ServiceCallError>> {
        Box::pin(async move {
            let mut reports = Vec::new();
            let mut calls = vec![(partitions, false)];
            while let Some((partitions, is_whole)) = calls.pop() {
                let earlier = self.router.known.reported(partitions);
                let waits = waits && !is_whole;
                let call = VectorsCall {
                    partitions,
                    fingerprints: earlier.iter().map(|state| fingerprint(state)).collect(),
                    waits,
                    is_whole,
                };
                let within = VECTORS_TIMEOUT + MAX_CHANGE_WAIT * u32::from(waits);
                let VectorsResponse { changed, absent } = self
                    .server
                    .calls
                    .call(&*self.server, replica, call, within)
                    .await?;
                let known = self.local.checkpoints.positions().view().state;
                let mut unresolved = Vec::new();
                for (id, earlier) in partitions
                    .iter()
                    .zip(earlier)
                    .filter(|(id, _)| !absent.contains(*id))
                {
                    let resolve = |report: &PartitionReport| {
                        report
                            .resolve(known.partition(id))
                            .or_else(|| report.resolve(&earlier))
                    };
                    match changed.get(&id).map(resolve) {
                        None => reports.push((id, earlier)),
                        Some(Some(report)) => reports.push((id, report)),
                        Some(None) => unresolved.extend((!is_whole).then_some(id)),
                    }
                }
                let chunks = unresolved.chunks(WHOLE_VECTORS_PER_CALL);
                calls.extend(chunks.map(|ids| (ids.iter().copied().collect(), true)));
            }
            Ok(reports)
        })
    }
}
