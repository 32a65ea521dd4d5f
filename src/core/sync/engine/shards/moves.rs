//! Moves partitions to this node and away from it, until it has exactly those that it owns.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet, StoredLayout};

use super::{bootstrap, confirmation::Confirmations, release::Releases};
use crate::engine::{
    cluster_state::ClusterState, gc::cycle::Gc, membership::readmission, step::Step,
    transfer::transfers::Transfers, view::is_blank,
};

/// The moves in which this node takes part. The state of a bootstrap is in the store and in its
/// pull.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    pub(crate) releases: Releases,
    pub(crate) confirmations: Confirmations,
}

impl Moves {
    /// Lets all moves go on, if one may be able to. Each step with a layout ends so.
    pub(crate) fn advance(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
        gc: &Gc,
    ) {
        // Before the member list is read, any store may be evicted.
        let is_due = cluster.shards.take_due();
        if !is_due || !cluster.members.is_known() {
            return;
        }
        self.confirmations.advance(step, cluster, transfers);
        transfers.resume_after_horizons(step, cluster);
        self.releases.advance(step, cluster, transfers, gc);
        bootstrap::advance(step, cluster, transfers, &self.releases);
        bootstrap::complete_partial(step, cluster);
        cluster.shards.purge(step, cluster.config.store);
        readmission::skip_unshared(step, cluster);
        transfers.start(step, cluster);
    }

    /// Ends all work that depends on the old layout, and begins to follow `stored`.
    pub(crate) fn change_layout(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
        stored: Option<Arc<StoredLayout>>,
    ) {
        let layout = stored.as_ref().map(|stored| Arc::clone(&stored.layout));
        cluster.shards.set_layout(stored);
        for partition in PartitionSet::USER.iter() {
            transfers.forget_interrupted(partition);
        }
        self.releases.reset(cluster);
        self.confirmations = Confirmations::default();
        for peer in cluster.peers.all_up() {
            transfers.change_scope(cluster, peer, true);
        }
        let is_outside = layout.is_some_and(|layout| layout.member(cluster.config.store).is_none());
        // A new node may have stopped after it stored the layout, and before it dropped anything.
        let is_new = cluster
            .shards
            .inventory()
            .present
            .includes(PartitionSet::USER)
            && PartitionSet::USER
                .iter()
                .all(|partition| is_blank(step.view, partition));
        if (cluster.shards.was_unsharded() || is_new) && is_outside {
            self.releases.release_empty(step, cluster, transfers);
        }
    }

    /// Handles the end of a transition. The store shows its result.
    pub(crate) fn end_transition(&mut self, cluster: &mut ClusterState, partition: PartitionId) {
        cluster.shards.end_transition(partition);
        self.releases.cancel(cluster, partition.into());
    }

    /// Forgets all that depends on the connection to a peer (invariant 15).
    pub(crate) fn forget_peer(&mut self, cluster: &mut ClusterState, peer: ReplicaId) {
        self.confirmations.forget_peer(peer);
        self.releases.reset_requests();
        cluster.shards.record_change();
    }
}
