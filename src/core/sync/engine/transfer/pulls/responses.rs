//! Handles the responses of a peer to a pull.
//!
//! A delta cannot show which data was garbage-collected. A peer that has not received a deletion
//! would keep the deleted data, and send it back here. So no pages are exchanged with a node that
//! is behind the GC frontier. That node rejoins the partition instead.

use grapevine_crdt::raw::{ReplicaId, Timestamp};
use grapevine_model::{
    CompactVector, EntityCells, HashedVector, LeafScope, PartitionId, PartitionSet, Table,
};

use super::{PullOutcome, Pulls};
use crate::{
    CompactDelta, CompactFrontier, PageId,
    engine::{
        View,
        apply_queue::Purpose,
        cluster_state::ClusterState,
        peers::{peer::PullReason, violation::Violation},
        scopes::{suspicions::Fetched, uploads},
        shards::horizon,
        step::Step,
        transfer::{pull::Pull, pull_messages, rejoins::Rejoins, resets, scope},
    },
};

impl Pulls {
    /// Handles a page of a delta.
    pub(crate) fn on_delta(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        rejoins: &Rejoins,
        (sender, page_id): (ReplicaId, PageId),
        announced: Timestamp,
        compact: CompactDelta,
    ) -> Result<PullOutcome, Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(PullOutcome::Handled);
        };
        let holds_nothing = pull.fresh && step.view.partition(partition).vector.is_empty();
        let requested_ms = pull.requested_ms;
        let bulk_bytes = pull.reads_bulk().then(|| {
            compact
                .entities
                .iter()
                .map(EntityCells::weight_with_key)
                .sum()
        });
        self.record_page(step, cluster, sender, requested_ms, bulk_bytes);
        if !scope::may_pull(cluster, sender, partition, holds_nothing) {
            self.abandon(cluster, id);
            return Ok(PullOutcome::Handled);
        }
        let Some(pull) = self.in_flight.get_mut(&id) else {
            return Ok(PullOutcome::Handled);
        };
        let decoded = pull_messages::decode_delta(step, cluster, pull, announced, compact)?;
        let Some((mut page, mut vector)) = decoded else {
            return Ok(PullOutcome::Handled);
        };
        // A peer that is behind our GC frontier would bring back what was collected here.
        let link = cluster.link(step.view, sender);
        let ours = link.partition(partition);
        // The writes of a leaf are valid under every version of its scope.
        let matters = |(writer, _)| writer != LeafScope::MARK || cluster.config.is_scoped;
        let lacks = ours.frontier.vector.raised_above(&page.vector).any(matters);
        if lacks && cluster.config.rules.checks_frontier_of_pulls {
            if partition == PartitionId::checkpoints() {
                horizon::on_refused_page(cluster, sender, id, &page);
            }
            cluster.peers.record_vector(step, sender, partition, vector);
            self.give_up(cluster, id);
            return Ok(PullOutcome::BehindFrontier);
        }
        if !resets::admit_page(step, cluster, sender, partition, &mut page) {
            cluster.peers.record_vector(step, sender, partition, vector);
            self.abandon(cluster, id);
            return Ok(PullOutcome::Handled);
        }
        cluster
            .peers
            .record_vector(step, sender, partition, vector.clone());
        if link.filter(partition).is_some() && PartitionSet::USER.contains(partition) {
            let earlier = pull.fetched.take();
            if (earlier.as_ref())
                .is_some_and(|earlier| !page.vector.includes(earlier.vector.vector()))
            {
                // The leaf has reset the partition since, so it may be clean now.
                if let Some(peer) = cluster.peers.up(sender) {
                    peer.lost_writes.set_fetched(partition, None);
                }
                self.give_up(cluster, id);
                return Ok(PullOutcome::Handled);
            }
            let is_clean = uploads::admit_page(step, cluster, (sender, partition), &mut page)
                && earlier.is_none_or(|earlier| earlier.is_clean);
            pull.fetched = Some(Fetched { vector, is_clean });
            vector = HashedVector::new(page.vector.clone());
        }
        let was_in_records = pull.reads_records();
        let op = pull.take(page, vector, announced, &cluster.config);
        let reaches_records = pull.reads_records() && !was_in_records;
        if let Some(op) = op {
            step.apply(Purpose::Page(id), op, announced);
        }
        if reaches_records {
            self.postpone_records(cluster, id);
        }
        self.advance(step, cluster, rejoins, id);
        Ok(PullOutcome::Handled)
    }

    /// Handles the news that this node is behind the peer's GC frontier.
    pub(crate) fn on_behind(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        page_id: PageId,
        vector: &CompactVector,
        theirs: &CompactFrontier,
    ) -> Result<PullOutcome, Violation> {
        let id = page_id.pull;
        let partition = page_id.partition;
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(PullOutcome::Handled);
        };
        let decoded = pull_messages::decode_behind(step, cluster, pull, vector, theirs)?;
        let Some((vector, theirs)) = decoded else {
            return Ok(PullOutcome::Handled);
        };
        self.abandon(cluster, id);

        if partition == PartitionId::checkpoints() && step.view.layout().is_some() {
            cluster.evictions.forget_rejoined(partition);
        }
        let ours = cluster.link(step.view, sender).partition(partition);
        let peer_is_behind = !vector.vector().includes(&ours.frontier.vector);
        // If each node is behind the other, only one may rejoin at a time: the node with the
        // smaller id. A leaf that resets the partition goes first, because its hub never does.
        let goes_first = !peer_is_behind
            || cluster.config.resets(partition).is_some()
            || step.view.replica().is_some_and(|us| us < sender);
        cluster.peers.record_vector(step, sender, partition, vector);
        // This hub must not copy the partition from the leaf. So the hub waits for the missing
        // writes from other hubs, and resets the leaf if they do not arrive.
        if scope::restricted_leaf(cluster, sender, partition).is_some() {
            if !ours.vector.includes(&theirs.vector) {
                resets::refuse(step, cluster, sender, partition, theirs.vector);
            }
        } else if goes_first && let Some(peer) = cluster.peers.up(sender) {
            peer.rejoins.insert(partition, theirs);
        }
        Ok(PullOutcome::BehindFrontier)
    }

    /// Repeats a request whose vector the peer could not decode. `table` describes the peer's
    /// vector.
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
        let Some(pull) = self.awaited(sender, page_id) else {
            return Ok(());
        };
        if table.is_empty() && !unclaimed {
            // The peer has no data that this node lacks. It will pull from this node.
            self.abandon(cluster, page_id.pull);
            cluster.record_complete_pull(sender, partition, page_id.pull);
            cluster
                .peers
                .record_vector(step, sender, partition, HashedVector::default());
        } else {
            pull.encoding.misunderstood(partition, table)?;
            pull_messages::request_page(step, cluster, pull);
        }
        Ok(())
    }

    /// Interrupts a pull of a leaf that has reached the idempotency records, if other partitions
    /// wait. Their data must not wait behind these records.
    fn postpone_records(&mut self, cluster: &mut ClusterState, id: u64) {
        if cluster.config.is_leaf
            && let Some(pull) = self.in_flight.get(&id)
            && let Some(peer) = cluster.peers.up(pull.peer)
            && !peer.pending.is_empty()
        {
            peer.pulls.remove(&pull.partition);
            peer.parked.take(pull.partition);
            // The rest may be unclaimed cells, which the peer's vector does not show.
            peer.schedule_pull(pull.partition, PullReason::Open);
            self.interrupt(|pull| pull.id == id);
        }
    }

    /// Records that a peer has answered a request for a page that was sent at `requested_ms`.
    fn record_page(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        requested_ms: u64,
        bulk_bytes: Option<usize>,
    ) {
        let now_ms = step.now.monotonic_ms;
        if let Some(peer) = cluster.peers.up(sender) {
            let took_ms = now_ms.saturating_sub(requested_ms);
            match bulk_bytes {
                Some(bytes) => peer.window.record_bulk_page(took_ms, bytes),
                None => peer
                    .window
                    .record_page(took_ms, cluster.config.max_pulls_per_peer),
            }
        }
        let pulls = self.in_flight.values_mut();
        for pull in pulls.filter(|pull| pull.peer == sender) {
            pull.record_other_page(requested_ms, now_ms);
        }
    }

    /// Returns the pull that waits for this page.
    fn awaited(&mut self, peer: ReplicaId, id: PageId) -> Option<&mut Pull> {
        let pull = self.in_flight.get_mut(&id.pull);
        pull.filter(|pull| pull.awaits(peer, id))
    }
}
