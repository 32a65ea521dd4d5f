//! Reconciliation: compares the report of each peer with our data, and fetches what is missing.
//!
//! A report often shows writes whose pushes are still on their way. So this node first waits, for
//! as long as such writes keep arriving. Then it pulls the partitions that still lack some. Only if
//! the report does not show where the difference is, the peer is probed.
//!
//! Invariant: while a difference remains, this node tries again, with pauses that grow up to a
//! limit.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{LeafId, PartitionId};
use rand::{Rng, RngExt};

use super::{comparison, probes, scope, transfers::Transfers};
use crate::engine::{
    Backlog, KnownVector, View,
    cluster_state::ClusterState,
    membership::{evictions::Relation, relation},
    peers::peer::PullReason,
    step::Step,
};

/// The longest pause between two attempts, in report periods.
const MAX_PAUSE_PERIODS: u64 = 8;

/// The same on a metered link.
const MAX_METERED_PAUSE_PERIODS: u64 = 300;

/// A peer that requested a page within this many report periods is still catching up.
const BUSY_FOR_PERIODS: u64 = 5;

/// The state of the comparison with one peer.
#[derive(Debug, Default)]
struct Reconciliation {
    /// The vectors of the report whose writes this node waits for, and how many of them it lacked
    /// at the last check. Newer reports would always show a few missing writes.
    awaited: Option<(Arc<[KnownVector]>, u64)>,
    /// True if the last check found a difference that only a probe can locate.
    is_suspect: bool,
    checked_ms: u64,
    /// The pause after the last attempt; 0 if the last check needed none.
    pause_ms: u64,
}

/// Finds the writes that pushes have not delivered.
#[derive(Debug, Default)]
pub(crate) struct Reconciler {
    /// Only peers that are up have an entry.
    peers: BTreeMap<ReplicaId, Reconciliation>,
    /// The time of the next random probe.
    next_probe_ms: Option<u64>,
}

impl Reconciler {
    /// Checks each peer whose check is due.
    pub(crate) fn check_peers(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
    ) {
        let now_ms = step.now.monotonic_ms;
        let period_ms = cluster.config.report_period_ms;
        let grace_ms = period_ms / if cluster.reports.is_polled() { 8 } else { 2 };
        for replica in cluster.peers.all_up() {
            let Some(peer) = cluster.peers.up(replica) else {
                continue;
            };
            let state = self.peers.entry(replica).or_default();
            let is_metered = peer.has_metered_link;
            if now_ms < state.checked_ms + grace_ms.max(state.pause_ms) {
                continue;
            }
            let max_periods = if is_metered {
                MAX_METERED_PAUSE_PERIODS
            } else {
                MAX_PAUSE_PERIODS
            };
            state.checked_ms = now_ms;
            state.pause_ms = if fetch_missing(step, cluster, transfers, replica, state) {
                (2 * state.pause_ms).clamp(period_ms, period_ms * max_periods)
            } else {
                0
            };
        }
    }

    /// Probes a random peer about once in a refresh period. Only this finds a damaged partition in
    /// a cluster that never rests. Metered links are left out.
    pub(crate) fn probe_random(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rng: &mut dyn Rng,
    ) {
        let now_ms = step.now.monotonic_ms;
        if self.next_probe_ms.is_some_and(|next_ms| now_ms < next_ms) {
            return;
        }
        let period_ms = cluster.config.refresh_period_ms;
        let jitter_ms = rng.random_range(0..=period_ms / 2);
        let first = self.next_probe_ms.is_none();
        self.next_probe_ms = Some(now_ms + period_ms - period_ms / 4 + jitter_ms);
        let mut peers = cluster.peers.all_up();
        peers.retain(|peer| {
            cluster
                .peers
                .get(*peer)
                .is_some_and(|peer| !peer.has_metered_link)
        });
        if !first && !peers.is_empty() {
            probes::probe(step, cluster, peers[rng.random_range(0..peers.len())]);
        }
    }

    /// Ends all pauses, because another attempt may succeed now.
    pub(crate) fn retry_soon(&mut self) {
        for state in self.peers.values_mut() {
            state.pause_ms = 0;
        }
    }

    pub(crate) fn forget_peer(&mut self, peer: ReplicaId) {
        self.peers.remove(&peer);
    }
}

/// Pulls from a peer or probes it, if that is needed. Returns true then.
fn fetch_missing(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    transfers: &mut Transfers,
    replica: ReplicaId,
    state: &mut Reconciliation,
) -> bool {
    let is_normal = relation::with_peer(cluster, replica) == Relation::Normal;
    let stored = cluster.reports.stored(replica);
    let Some(stored) = stored.filter(|stored| !stored.is_outdated) else {
        return false;
    };
    // A hub has too many scoped leaves to compute the view of each at every check.
    if is_normal
        && stored.is_covered
        && LeafId::is_scoped(replica)
        && stored.report.cut.open().is_empty()
    {
        state.awaited = None;
        return false;
    }
    let link = cluster.link(step.view, replica);
    if stored.report.agrees(&link) {
        state.awaited = None;
        state.is_suspect = false;
        let root = scope::root(cluster, step.view, replica);
        comparison::record_root(step, cluster, transfers, replica, root);
        return false;
    }
    let differs_in_cells = stored.report.differs_in_cells(&link);
    let is_suspect =
        !is_normal || stored.vectors.is_none() || (differs_in_cells && !stored.report.catching_up);
    let was_suspect = std::mem::replace(&mut state.is_suspect, is_suspect);
    let may_need_pull = is_normal && !stored.is_covered;
    let newest = stored.vectors.clone().filter(|_| may_need_pull);
    if !is_suspect && newest.is_none() && state.awaited.is_none() {
        return false;
    }
    let mut pushing = cluster.peers.all_up();
    pushing.retain(|peer| cluster.peers.get(*peer).is_some_and(|peer| peer.is_pushing));
    let is_pushing = pushing.contains(&replica);
    let lacking = |vectors: &[KnownVector]| Backlog::new(vectors, &link).incoming;
    let mut has_acted = false;
    if let Some((awaited, lacked_before)) = state.awaited.take() {
        let lacks_now = lacking(&awaited);
        let is_awaited = |writer: &ReplicaId| lacks_writes(&link, &awaited, *writer);
        // While the missing writes keep arriving, a pull would only fetch them a second time.
        let are_arriving =
            || lacks_now < lacked_before || is_pushing || pushing.iter().any(is_awaited);
        if lacks_now > 0 && are_arriving() {
            state.awaited = Some((awaited, lacks_now));
            return false;
        }
        // Bulk data is missing for a long time, and longer pauses would delay other writes.
        let awaits_bulk = pull_missing(step, cluster, transfers, replica, &awaited);
        has_acted = lacks_now > 0 && !awaits_bulk;
    }
    let newest = newest.map(|vectors| (Arc::clone(&vectors), lacking(&vectors)));
    state.awaited = newest.filter(|(_, lacking)| *lacking > 0);
    // A difference can end by itself, for example when a push arrives. So the peer is probed only
    // if two checks in a row find a difference.
    if is_suspect
        && was_suspect
        && !is_pushing
        && !is_transferring(step, cluster, transfers, replica)
    {
        probes::probe(step, cluster, replica);
        has_acted = true;
    }
    has_acted
}

/// Pulls the partitions in which a peer has writes that this node lacks. Returns true if one of
/// them waits for bulk data.
fn pull_missing(
    step: &Step<'_>,
    cluster: &mut ClusterState,
    transfers: &Transfers,
    replica: ReplicaId,
    vectors: &[KnownVector],
) -> bool {
    let link = cluster.link(step.view, replica);
    let Some(peer) = cluster.peers.up(replica) else {
        return false;
    };
    let mut awaits_bulk = false;
    for (partition, theirs) in PartitionId::all().zip(vectors) {
        let is_missing = theirs.backlog(&link.partition(partition)).incoming > 0;
        if is_missing && !peer.pulls.contains_key(&partition) {
            peer.record_vector(partition, theirs.clone());
            peer.schedule_pull(partition, PullReason::Ahead);
        } else if is_missing
            && let Some(pull) = transfers.pulls.running(peer, partition)
            && let Some(received) = pull.preview_base()
        {
            awaits_bulk = true;
            if !received.vector().includes(theirs.vector()) {
                peer.mark_outdated(partition, PullReason::Ahead);
            }
        }
    }
    awaits_bulk
}

/// Returns true if pages flow between this node and a peer. A probe would only find again what
/// is being sent.
fn is_transferring(
    step: &Step<'_>,
    cluster: &ClusterState,
    transfers: &Transfers,
    replica: ReplicaId,
) -> bool {
    let busy_ms = BUSY_FOR_PERIODS * cluster.config.report_period_ms;
    let is_recent = |at_ms: u64| step.now.monotonic_ms < at_ms.saturating_add(busy_ms);
    let is_rejoining = transfers.rejoins.source() == Some(replica);
    cluster.peers.connected(replica).is_some_and(|peer| {
        let is_pulling = peer.transfers() > 0 || is_rejoining;
        (is_pulling && !peer.is_unresponsive) || peer.served_ms.is_some_and(is_recent)
    })
}

/// Returns true if `vectors` cover writes of `writer` that this node lacks.
fn lacks_writes(view: &dyn View, vectors: &[KnownVector], writer: ReplicaId) -> bool {
    let mut partitions = PartitionId::all().zip(vectors);
    partitions
        .any(|(id, theirs)| theirs.vector().get(writer) > view.partition(id).vector.get(writer))
}
