//! Reconciliation: compares the report of each peer with our data, and fetches what is missing.
//!
//! A report often shows writes whose pushes are still on their way. So this node first waits, for as
//! long as such writes keep arriving. Then it pulls the partitions that still lack some. Only if the
//! report does not show where the difference is, the peer is probed.
//!
//! Invariant: while a difference remains, this node tries again, with pauses that grow up to a limit.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;

use crate::engine::{
    Backlog, Engine, KnownVector, View,
    peers::peer::{PullReason, Reconciliation},
    state::evictions::Relation,
    step::Step,
};

/// The longest pause between two attempts, in report periods.
const MAX_PAUSE_PERIODS: u64 = 8;

/// The same on a metered link.
const MAX_METERED_PAUSE_PERIODS: u64 = 300;

/// A peer that requested a page within this many report periods is still catching up.
const BUSY_FOR_PERIODS: u64 = 5;

impl Engine {
    /// Checks each peer whose check is due.
    pub(crate) fn reconcile(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        let period_ms = self.config.report_period_ms;
        let grace_ms = period_ms / if self.is_polled() { 8 } else { 2 };
        for replica in self.peers.all_up() {
            let Some(peer) = self.peers.up(replica) else {
                continue;
            };
            let state = &mut peer.reconciliation;
            let is_metered = peer.is_metered;
            if now_ms < state.checked_ms + grace_ms.max(state.pause_ms) {
                continue;
            }
            let mut state = std::mem::take(state);
            let max_periods = if is_metered {
                MAX_METERED_PAUSE_PERIODS
            } else {
                MAX_PAUSE_PERIODS
            };
            state.checked_ms = now_ms;
            state.pause_ms = if self.fetch_missing(step, replica, &mut state) {
                (2 * state.pause_ms).clamp(period_ms, period_ms * max_periods)
            } else {
                0
            };
            if let Some(peer) = self.peers.up(replica) {
                peer.reconciliation = state;
            }
        }
    }

    /// Pulls from a peer or probes it, if that is needed. Returns true then.
    fn fetch_missing(
        &mut self,
        step: &mut Step<'_>,
        replica: ReplicaId,
        state: &mut Reconciliation,
    ) -> bool {
        let is_normal = self.relation(replica) == Relation::Normal;
        let stored = self.reports.stored.get(&replica);
        let Some(stored) = stored.filter(|stored| !stored.is_outdated) else {
            return false;
        };
        if stored.report.agrees(step.view) {
            state.awaited = None;
            state.is_suspect = false;
            self.record_root(step, replica, self.shared_root(step.view, replica));
            return false;
        }
        let differs_in_cells = stored.report.differs_in_cells(step.view);
        let is_suspect = !is_normal
            || stored.vectors.is_none()
            || (differs_in_cells && !stored.report.catching_up);
        let was_suspect = std::mem::replace(&mut state.is_suspect, is_suspect);
        let newest = stored
            .vectors
            .clone()
            .filter(|_| is_normal && !stored.is_covered);
        if !is_suspect && newest.is_none() && state.awaited.is_none() {
            return false;
        }
        let mut pushing = self.peers.all_up();
        pushing.retain(|peer| self.peers.get(*peer).is_some_and(|peer| peer.is_pushing));
        let is_pushing = pushing.contains(&replica);
        let lacking = |vectors: &[KnownVector]| Backlog::new(vectors, step.view).incoming;
        let mut has_acted = false;
        if let Some((awaited, before)) = state.awaited.take() {
            let now = lacking(&awaited);
            let is_awaited = |writer: &ReplicaId| lacks_writes(step.view, &awaited, *writer);
            if now > 0 && (now < before || is_pushing || pushing.iter().any(is_awaited)) {
                state.awaited = Some((awaited, now));
                return false;
            }
            has_acted = now > 0;
            self.pull_missing(step, replica, &awaited);
        }
        let newest = newest.map(|vectors| (Arc::clone(&vectors), lacking(&vectors)));
        state.awaited = newest.filter(|(_, lacking)| *lacking > 0);
        if is_suspect && was_suspect && !is_pushing && !self.is_transferring(step, replica) {
            self.probe(step, replica);
            has_acted = true;
        }
        has_acted
    }

    /// Pulls the partitions in which a peer has writes that this node lacks.
    fn pull_missing(&mut self, step: &Step<'_>, replica: ReplicaId, vectors: &[KnownVector]) {
        let Some(peer) = self.peers.up(replica) else {
            return;
        };
        for (partition, theirs) in PartitionId::all().zip(vectors) {
            let is_missing = theirs.backlog(&step.view.partition(partition)).incoming > 0;
            if is_missing && !peer.pulls.contains_key(&partition) {
                peer.record_vector(partition, theirs.clone());
                peer.schedule_pull(partition, PullReason::Ahead);
            }
        }
    }

    /// Returns true if pages flow between this node and a peer. A probe would only find again what
    /// is being sent.
    fn is_transferring(&mut self, step: &Step<'_>, replica: ReplicaId) -> bool {
        let busy_ms = BUSY_FOR_PERIODS * self.config.report_period_ms;
        let is_recent = |at_ms: u64| step.now.monotonic_ms < at_ms.saturating_add(busy_ms);
        let is_rejoining = self.is_rejoining_from(replica);
        self.peers.up(replica).is_some_and(|peer| {
            let is_pulling = peer.transfers() > 0 || is_rejoining;
            (is_pulling && !peer.is_unresponsive) || peer.served_ms.is_some_and(is_recent)
        })
    }
}

/// Returns true if `vectors` cover writes of `writer` that this node lacks.
fn lacks_writes(view: &dyn View, vectors: &[KnownVector], writer: ReplicaId) -> bool {
    let mut partitions = PartitionId::all().zip(vectors);
    partitions
        .any(|(id, theirs)| theirs.vector().get(writer) > view.partition(id).vector.get(writer))
}
