//! The engine: its parts, and the questions that it answers. `dispatch` has [`Engine::step`].

use std::collections::BTreeMap;

use grapevine_crdt::raw::{ReplicaId, VersionVector};
use grapevine_model::PartitionId;
use uuid::Uuid;

use super::{
    Barrier, BarrierStatus, BundleDigests, BundleRepairs, Divergence, EngineConfig, GcProgress,
    LastContact, Now, PeerStatus, View,
    apply_queue::ApplyQueue,
    cluster_state::ClusterState,
    gc::cycle::Gc,
    membership::bundles,
    reports::{leaves::LeafReports, peer_status, relay_state::Urgency, reporter::Reporter},
    scopes::{digests::DigestChecks, projections::Projections},
    shards::moves::Moves,
    step::{RequestIds, Step},
    transfer::{reconcile::Reconciler, transfers::Transfers},
};
use crate::{Report, ShardStatus};

/// The state of sync between this node and its peers.
#[derive(Debug, Default)]
pub struct Engine {
    pub(super) cluster: ClusterState,
    pub(super) transfers: Transfers,
    pub(super) reconciler: Reconciler,
    pub(super) reporter: Reporter,
    pub(super) leaves: LeafReports,
    pub(super) digest_checks: DigestChecks,
    pub(super) gc: Gc,
    pub(super) moves: Moves,
    pub(super) queue: ApplyQueue,
    pub(super) request_ids: RequestIds,
}

impl Engine {
    /// Returns an engine without peers.
    #[must_use]
    pub fn new(config: EngineConfig) -> Self {
        Self {
            reporter: Reporter::new(config.last_report_serial),
            cluster: ClusterState {
                projections: Projections::new(config.is_scoped),
                config,
                ..ClusterState::default()
            },
            ..Self::default()
        }
    }

    /// Brings the views of the scoped leaves up to date, as each step does. Call it before a query
    /// between two steps. Otherwise such a leaf seems to have the writes since the last step.
    pub fn update_projections(&mut self, view: &dyn View) {
        self.cluster.projections.update(view);
    }

    /// Returns the state of each node that was up since the start or has reported, ordered by
    /// replica id.
    #[must_use]
    pub fn peers(&self, view: &dyn View, now: Now) -> Vec<PeerStatus> {
        self.statuses(view, now, |_| true)
    }

    /// Like [`Self::peers`], without the nodes that are away. A fleet can have thousands of them.
    #[must_use]
    pub fn reachable_peers(&self, view: &dyn View, now: Now) -> Vec<PeerStatus> {
        let topology = self.cluster.reports.topology();
        self.statuses(view, now, |replica| {
            self.cluster.peers.is_up(replica) || topology.is_reachable(replica)
        })
    }

    /// Returns the last contact with each of the [`Self::peers`], which is much cheaper.
    #[must_use]
    pub fn last_contacts(&self, view: &dyn View, now: Now) -> BTreeMap<ReplicaId, LastContact> {
        peer_status::last_contacts(&self.cluster, view, now)
    }

    fn statuses(
        &self,
        view: &dyn View,
        now: Now,
        is_selected: impl Fn(ReplicaId) -> bool,
    ) -> Vec<PeerStatus> {
        let mut statuses = peer_status::list(&self.cluster, view, now, is_selected);
        let failed = self.transfers.rejoins.failed_peer(self.queue.pauses());
        for status in &mut statuses {
            status.is_stalled |= status.up && failed == Some(status.replica);
            let peer = self.cluster.peers.connected(status.replica);
            status.pending_bulk = peer.map_or(0, |peer| self.transfers.bulk_pulls(peer));
        }
        statuses
    }

    /// Returns the nodes to which links lead. It is much cheaper than [`Self::peers`].
    pub fn reachable(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.cluster.reports.topology().reachable()
    }

    /// Returns true if the reports of both nodes name a link between them.
    #[must_use]
    pub fn are_linked(&self, one: ReplicaId, other: ReplicaId) -> bool {
        self.cluster.reports.topology().are_linked(one, other)
    }

    /// Returns true if this node has fetched all that a comparison with the peer has found.
    /// Bulk data on a metered link does not count, because it can take hours.
    #[must_use]
    pub fn has_caught_up_with(&self, replica: ReplicaId) -> bool {
        let peer = self.cluster.peers.get(replica);
        peer.is_none_or(|peer| {
            peer.has_compared && peer.transfers() == self.transfers.bulk_pulls(peer)
        })
    }

    /// Advances `barrier` by the newest reports.
    pub fn check_barrier(&self, barrier: &mut Barrier, view: &dyn View, now: Now) -> BarrierStatus {
        let divergences = &self.transfers.repairs.divergences;
        barrier.check(&self.cluster, divergences, view, now)
    }

    /// Returns the complete partitions that differ from a peer's copy although both have the same
    /// writes.
    #[must_use]
    pub fn divergences(&self, now: Now) -> Vec<Divergence> {
        let mut divergences = self.transfers.repairs.divergences.list(now);
        // A link shows more than an older bundle.
        let by_bundles = self.transfers.repairs.bundles.divergences(now);
        divergences.extend(by_bundles.filter(|divergence| {
            !self
                .cluster
                .reports
                .topology()
                .is_reachable(divergence.peer)
        }));
        divergences
    }

    /// Compares the store with a bundle that it has just imported, and adds to `repairs`. Returns
    /// the number of partitions that differ although both have the same writes.
    pub fn compare_bundle(
        &mut self,
        digests: &BundleDigests,
        repairs: &mut BundleRepairs,
        view: &dyn View,
        now: Now,
    ) -> u64 {
        self.transfers
            .repairs
            .bundles
            .compare(digests, repairs, view, now)
    }

    /// Returns true if this node has damaged entities of which no peer that is up has a copy.
    #[must_use]
    pub fn lacks_copy(&self, view: &dyn View) -> bool {
        self.transfers.repairs.lacks_copy(&self.cluster, view)
    }

    /// Returns the progress of garbage collection, and the members that block it.
    #[must_use]
    pub fn gc_status(&self, view: &dyn View, now: Now) -> GcProgress {
        self.gc.stability.progress(view, now)
    }

    /// Returns the causally stable writes of each partition, if they have changed since the last
    /// call.
    pub fn take_stable(&mut self) -> Option<BTreeMap<PartitionId, VersionVector>> {
        self.gc.stability.take_stable()
    }

    /// Returns the status of this node; `None` without a layout.
    #[must_use]
    pub fn shard_status(&self) -> Option<ShardStatus> {
        self.cluster.shards.status()
    }

    /// Returns the last reported status of each other store, also of those that are down.
    #[must_use]
    pub fn shard_statuses(&self) -> BTreeMap<Uuid, ShardStatus> {
        peer_status::shard_statuses(&self.cluster)
    }

    /// Returns a number that rises whenever a status changes, or a peer comes or goes.
    #[must_use]
    pub const fn shards_version(&self) -> u64 {
        self.cluster.shards.version()
    }

    /// Returns the serial of the newest report of this node.
    #[must_use]
    pub const fn last_report_serial(&self) -> u64 {
        self.reporter.serial()
    }

    /// Returns all stored reports, and a new one of this node, for a bundle.
    pub fn export_reports(&mut self, now: Now, view: &dyn View) -> Vec<Report> {
        let step = &Step {
            now,
            view,
            commands: &mut Vec::new(),
            queue: &mut self.queue,
            request_ids: &mut self.request_ids,
        };
        self.reporter
            .broadcast(step, &mut self.cluster, &self.transfers, Urgency::Routine);
        self.cluster.reports.mark_exported(view);
        bundles::export_reports(&self.cluster, view)
    }
}
