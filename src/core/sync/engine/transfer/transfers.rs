//! The three ways to fetch data from a peer, and the rules that concern more than one of them.

use std::collections::BTreeSet;

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{CommitRecord, PartitionId, Table};

use super::{probes, pull::Pull, pulls::Pulls, push, rejoins::Rejoins, scope};
use crate::{
    PageId,
    engine::{
        cluster_state::ClusterState,
        membership::{evictions::Relation, relation},
        peers::{
            peer::{ParkedPushes, Peer, PullReason, ReceivedPush},
            validate,
            violation::Violation,
        },
        repair::repairs::Repairs,
        scopes::uploads,
        shards::replicas,
        step::Step,
    },
};

/// All work that fetches data from peers.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    pub(crate) pulls: Pulls,
    pub(crate) rejoins: Rejoins,
    pub(crate) repairs: Repairs,
}

impl Transfers {
    /// Begins as many of the pending transfers as the limits allow.
    pub(crate) fn start(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState) {
        self.rejoins.drop_outdated(step);
        if cluster
            .peers
            .iter_up()
            .any(|peer| !peer.pending.is_empty() || !peer.rejoins.is_empty())
        {
            if let Some(partition) = self.rejoins.start(step, cluster) {
                self.pulls.forget_interrupted(partition);
                // A reset lowers our vector, on which a running pull relies.
                if cluster.config.resets(partition).is_some() {
                    self.pulls.abandon_partition(cluster, partition);
                }
            }
            self.pulls.start(step, cluster, &self.rejoins);
        }
        self.pulls.resume_deferred(step, cluster);
    }

    /// Stores the writes that a peer has pushed.
    pub(crate) fn on_push(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        announced: Timestamp,
        records: Vec<CommitRecord>,
    ) -> Result<(), Violation> {
        validate::push(announced, &records, step)?;
        for mut record in records {
            if !uploads::admit_push(cluster, sender, &mut record) {
                continue;
            }
            self.prioritize_pull(step, cluster, sender, &record);
            let push = ReceivedPush {
                sender,
                announced,
                record,
            };
            push::receive(step, cluster, &self.rejoins, push);
        }
        Ok(())
    }

    /// Moves the waiting pull of the record's partition to the front, if the record needs it. So a
    /// new write does not wait until this node has caught up with all other partitions.
    fn prioritize_pull(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        record: &CommitRecord,
    ) {
        let partition = record.partition;
        if let Some(peer) = cluster.peers.up(sender)
            && peer.pending.contains_key(&partition)
            && step.view.partition(partition).vector.get(record.replica) < record.after
        {
            peer.schedule_pull(partition, PullReason::Gap);
            self.start(step, cluster);
        }
    }

    /// Handles the response of a peer that could not decode our vector.
    pub(crate) fn on_unknown_vector(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        page_id: PageId,
        unclaimed: bool,
        table: Table,
    ) -> Result<(), Violation> {
        let partition = page_id.partition;
        if table.check().is_err() {
            return Err(Violation::CompactVector(partition));
        }
        if let Some(rejoin) = self.rejoins.awaited(sender, page_id) {
            rejoin.encoding.misunderstood(partition, table)?;
            self.rejoins.request_page(step, cluster);
            Ok(())
        } else {
            self.pulls
                .on_unknown_vector(step, cluster, sender, page_id, unclaimed, table)
        }
    }

    /// Advances the rejoin, and pulls the horizon if it needs that.
    pub(crate) fn advance_rejoin(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState) {
        if let Some(peer) = self.rejoins.advance(step, cluster) {
            self.pulls.fetch_horizon(step, cluster, &self.rejoins, peer);
        }
    }

    /// Lets the transfers go on that wait for a horizon.
    pub(crate) fn resume_after_horizons(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
    ) {
        self.pulls
            .resume_after_horizons(step, cluster, &self.rejoins);
        if self.rejoins.awaits_horizon() {
            self.advance_rejoin(step, cluster);
        }
    }

    /// Stops the transfers from a peer whose connection has ended. Some can resume later.
    pub(crate) fn interrupt(&mut self, step: &Step<'_>, peer: ReplicaId) {
        self.pulls.interrupt(|pull| pull.peer == peer);
        self.rejoins.interrupt(step, peer);
        self.repairs.abandon(peer);
        self.repairs.divergences.forget_peer(peer);
    }

    /// Interrupts the transfers whose request or page was lost. The next probe resumes them.
    pub(crate) fn interrupt_stalled(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState) {
        let now_ms = step.now.monotonic_ms;
        let config = &cluster.config;
        let peers = &cluster.peers;
        let is_over = |peer: &Peer, since_ms: u64| {
            let limit_ms = if peer.has_metered_link {
                config.stalled_after_ms.max(2 * config.metered_period_ms)
            } else {
                config.stalled_after_ms
            };
            now_ms >= since_ms.saturating_add(limit_ms)
        };
        let is_stalled = |replica: ReplicaId, since_ms: u64| {
            let peer = peers.get(replica);
            peer.is_none_or(|peer| is_over(peer, since_ms.max(peer.page_bytes_ms)))
        };
        let pulls = self.pulls.stalled(is_stalled);
        let rejoin = self.rejoins.stalled(is_stalled);
        let repair = self.repairs.stalled(is_stalled);
        let mut stalled = BTreeSet::new();
        self.pulls
            .interrupt(|pull| pulls.contains(&(pull.peer, pull.partition)));
        for (replica, partition) in pulls {
            if let Some(peer) = cluster.peers.up(replica) {
                peer.pulls.remove(&partition);
                peer.parked.take(partition);
            }
            stalled.insert(replica);
        }
        if let Some(replica) = rejoin {
            self.rejoins.interrupt(step, replica);
            stalled.insert(replica);
        }
        if let Some(replica) = repair {
            self.repairs.abandon(replica);
            stalled.insert(replica);
        }
        for replica in stalled {
            if let Some(peer) = cluster.peers.up(replica) {
                let silent_ms = now_ms.saturating_sub(peer.last_heard_ms);
                peer.is_unresponsive = silent_ms >= cluster.config.stalled_after_ms;
                if peer.is_unresponsive {
                    self.interrupt_deferred(replica, peer);
                }
            }
            probes::probe(step, cluster, replica);
        }
    }

    /// Returns the number of pulls over a metered link that have all but their bulk data.
    pub(crate) fn bulk_pulls(&self, peer: &Peer) -> usize {
        let pulls = peer
            .pulls
            .keys()
            .filter_map(|partition| self.pulls.running(peer, *partition));
        pulls
            .filter(|pull| peer.has_metered_link && pull.has_bulk())
            .count()
    }

    /// Deferred pulls await no page, so they never stall. But they would keep this node from
    /// pulling their partitions from other peers.
    fn interrupt_deferred(&mut self, replica: ReplicaId, peer: &mut Peer) {
        let is_deferred = |pull: &Pull| pull.peer == replica && pull.is_deferred();
        for partition in peer.pulls.keys().copied().collect::<Vec<_>>() {
            if self.pulls.running(peer, partition).is_some_and(is_deferred) {
                peer.pulls.remove(&partition);
                peer.parked.take(partition);
            }
        }
        self.pulls.interrupt(is_deferred);
    }

    /// Makes the next transfer of a partition begin from its start.
    pub(crate) fn forget_interrupted(&mut self, partition: PartitionId) {
        self.pulls.forget_interrupted(partition);
        self.rejoins.forget_interrupted(partition);
    }

    /// Handles a new eviction: ends the transfers that it forbids.
    pub(crate) fn exclude_evicted(&mut self, step: &Step<'_>, cluster: &mut ClusterState) {
        self.rejoins.clear_interrupted();
        for replica in cluster.peers.all_up() {
            if relation::with_peer(cluster, replica) != Relation::Normal {
                self.abandon(step, cluster, replica);
            }
        }
    }

    /// Ends every transfer with a peer. None of them goes on later.
    fn abandon(&mut self, step: &Step<'_>, cluster: &mut ClusterState, replica: ReplicaId) {
        self.pulls.abandon_from(replica);
        self.rejoins.interrupt(step, replica);
        self.rejoins.clear_interrupted();
        self.repairs.abandon(replica);
        if let Some(peer) = cluster.peers.up(replica) {
            peer.pulls.clear();
            peer.parked = ParkedPushes::default();
            peer.recheck = true;
        }
    }

    /// Ends the transfers from a peer that are out of scope, and compares the others again. Pushes
    /// were not exchanged for a partition that enters the scope.
    pub(crate) fn change_scope(
        &mut self,
        cluster: &mut ClusterState,
        replica: ReplicaId,
        has_new_layout: bool,
    ) {
        let scope = scope::partitions(cluster, replica);
        let sources = replicas::available_from(cluster, replica);
        let Some(peer) = cluster.peers.up(replica) else {
            return;
        };
        if has_new_layout {
            peer.forget_vectors();
        }
        peer.recheck_soon();
        let pulls = peer.pulls.iter();
        let ended = pulls.filter(|(partition, _)| !scope.union(sources).contains(**partition));
        for id in ended.map(|(_, id)| *id).collect::<Vec<_>>() {
            self.pulls.abandon(cluster, id);
        }
        self.rejoins.restrict(replica, scope);
        self.repairs.restrict(replica, scope);
    }

    /// Returns true if a pull or a rejoin is running.
    pub(crate) fn is_fetching(&self) -> bool {
        self.pulls.is_running() || self.rejoins.source().is_some()
    }

    /// Returns true if older cells from peers may still be on their way to the writer thread. The
    /// driver sends a collection to the writer on another path, so the collection could overtake
    /// these cells.
    pub(crate) fn is_busy(&self, step: &Step<'_>, partition: PartitionId) -> bool {
        self.pulls.is_pulling(partition)
            || self.rejoins.is_rejoining(partition)
            || self.repairs.is_repairing(partition)
            || step.queue.has_older_cells(partition)
    }
}
