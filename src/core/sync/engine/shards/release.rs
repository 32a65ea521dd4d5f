//! Releases: this node drops a partition that it has and does not own.
//!
//! A release begins when all owners are connected and have the partition. From then on this node
//! takes no data of it, and its report tells coordinators to write elsewhere. It asks every owner
//! to confirm. If the partition changes nevertheless, it asks again.
//!
//! Invariants: every owner confirms, under our layout, on a connection that is still open (15). The
//! store releases only the state that was confirmed (17). An evicted store releases nothing (20).

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{ReplicaId, Seq};
use grapevine_model::{LayoutId, PartitionId, PartitionSet, ReleaseCondition, Transition};
use uuid::Uuid;

use crate::{
    Message,
    engine::{
        EngineCommand, cluster_state::ClusterState, gc::cycle::Gc, peers::peer::PullReason,
        step::Step, transfer::transfers::Transfers, view::is_blank,
    },
};

/// Maximum number of releases that wait for confirmations.
const MAX_RELEASES: usize = 64;

/// A release ends without its confirmations after this time, in milliseconds.
const CONFIRMED_WITHIN_MS: u64 = 10_000;

/// The pause before a request is repeated, as a multiple of the age of its release.
const REPEAT_BACKOFF: u64 = 3;

/// The pause after a release that has failed, in milliseconds.
const RELEASE_RETRY_MS: u64 = 1_000;

/// The connected owners that can confirm, by store.
type Owners = BTreeMap<Uuid, ReplicaId>;

/// A running release.
#[derive(Debug)]
struct Release {
    began_ms: u64,
    request: Option<ConfirmationRequest>,
}

/// The request to confirm one state of the partition.
#[derive(Debug)]
struct ConfirmationRequest {
    id: u64,
    change_count: u64,
    /// The time at which it is sent again, in case it was lost.
    due_ms: u64,
    /// The owners that have not confirmed yet.
    awaited: BTreeSet<Uuid>,
}

/// The releases of this node.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    running: BTreeMap<PartitionId, Release>,
    /// After a release has failed, the earliest time of the next one.
    postponed: BTreeMap<PartitionId, u64>,
    /// For each released partition, our incarnation at that time if it had written there.
    released_by: BTreeMap<PartitionId, ReplicaId>,
}

impl Releases {
    pub(super) fn advance(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
        gc: &Gc,
    ) {
        let surplus = cluster
            .shards
            .inventory()
            .present
            .intersection(PartitionSet::USER)
            .difference(cluster.owned_partitions())
            .difference(cluster.shards.committing());
        if surplus.is_empty() {
            return;
        }
        let (owners, ready) = confirming_owners(cluster);
        self.cancel(cluster, surplus.difference(ready));
        let now_ms = step.now.monotonic_ms;
        self.postponed.retain(|_, until_ms| now_ms < *until_ms);
        let transferring = cluster.peers.transferring();
        for partition in surplus.intersection(ready).iter() {
            let may_begin = self.running.len() < MAX_RELEASES
                && !self.postponed.contains_key(&partition)
                && !transferring.contains(partition)
                && !transfers.rejoins.is_rejoining(partition);
            if may_begin && !cluster.shards.releasing().contains(partition) {
                self.begin(step, cluster, transfers, partition);
            }
            self.advance_one(step, cluster, transfers, gc, partition, &owners);
        }
    }

    /// Drops the partitions without data. The node is new, so no owner depends on it.
    pub(super) fn release_empty(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
    ) {
        for partition in PartitionSet::USER.iter() {
            if cluster.shards.inventory().present.contains(partition)
                && is_blank(step.view, partition)
            {
                self.begin(step, cluster, transfers, partition);
                self.commit(step, cluster, partition);
            }
        }
    }

    fn begin(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        transfers: &mut Transfers,
        partition: PartitionId,
    ) {
        let release = Release {
            began_ms: step.now.monotonic_ms,
            request: None,
        };
        self.running.insert(partition, release);
        cluster
            .shards
            .set_releasing(cluster.shards.releasing().union(partition.into()));
        transfers.forget_interrupted(partition);
    }

    fn advance_one(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        gc: &Gc,
        partition: PartitionId,
        owners: &Owners,
    ) {
        let now_ms = step.now.monotonic_ms;
        let Some(release) = self.running.get_mut(&partition) else {
            return;
        };
        if now_ms >= release.began_ms.saturating_add(CONFIRMED_WITHIN_MS) {
            return self.postpone(step, cluster, partition);
        }
        if step.queue.has_cells(partition)
            || transfers.repairs.is_repairing(partition)
            || gc.is_collecting(partition)
        {
            return;
        }
        let Some(stored) = cluster.shards.layout() else {
            return;
        };
        let state = step.view.partition(partition);
        release
            .request
            .take_if(|request| request.change_count != state.change_count);
        let request = release.request.get_or_insert_with(|| ConfirmationRequest {
            id: step.request_ids.allocate(),
            change_count: state.change_count,
            due_ms: now_ms,
            awaited: stored
                .layout
                .owners(partition)
                .map(|owner| owner.store)
                .collect(),
        });
        if request.awaited.is_empty() || !cluster.config.rules.waits_for_confirmations {
            return self.commit(step, cluster, partition);
        }
        if now_ms >= request.due_ms {
            // The request may still wait in the queue of a slow owner. Frequent repeats fill that
            // queue until each response comes after the end of its release.
            let waited_ms = now_ms.saturating_sub(release.began_ms);
            request.due_ms =
                now_ms + (REPEAT_BACKOFF * waited_ms).max(cluster.config.report_period_ms);
            let message = Message::Confirm {
                release: request.id,
                layout: stored.id,
                partition,
                summary: state.summary(),
            };
            for owner in request.awaited.iter().filter_map(|store| owners.get(store)) {
                step.send(*owner, message.clone());
            }
        }
    }

    /// Handles the response of an owner.
    pub(crate) fn on_confirmed(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        sender: ReplicaId,
        (id, layout, partition): (u64, LayoutId, PartitionId),
        is_confirmed: bool,
    ) {
        let is_current = cluster.shards.layout_id() == Some(layout)
            && !cluster.shards.committing().contains(partition);
        let release = self.running.get_mut(&partition);
        let request = release.and_then(|release| release.request.as_mut());
        let (Some(request), Some(peer)) = (
            request.filter(|request| request.id == id && is_current),
            cluster.peers.up(sender),
        ) else {
            return;
        };
        if is_confirmed {
            request.awaited.remove(&peer.store);
            cluster.shards.wake();
        } else {
            // This pull shows whether this node has to rejoin first.
            peer.schedule_pull(partition, PullReason::Gap);
            self.postpone(step, cluster, partition);
        }
    }

    /// Releases the partition, if the store still has the state of this step.
    fn commit(&mut self, step: &mut Step<'_>, cluster: &mut ClusterState, partition: PartitionId) {
        let Some(layout) = cluster.shards.layout_id() else {
            return;
        };
        let state = step.view.partition(partition);
        let writer = step
            .view
            .replica()
            .filter(|us| state.vector.get(*us) > Seq::ZERO);
        self.released_by.extend(writer.map(|us| (partition, us)));
        let condition = ReleaseCondition {
            layout,
            change_count: state.change_count,
        };
        let condition = cluster.config.rules.rechecks_releases.then_some(condition);
        cluster
            .shards
            .commit_transition(step, partition, Transition::Release(condition));
    }

    fn postpone(&mut self, step: &Step<'_>, cluster: &mut ClusterState, partition: PartitionId) {
        self.cancel(cluster, partition.into());
        let until_ms = step.now.monotonic_ms.saturating_add(RELEASE_RETRY_MS);
        self.postponed.insert(partition, until_ms);
    }

    /// Ends the releases of these partitions. This node takes their data again, if it has them.
    pub(super) fn cancel(&mut self, cluster: &mut ClusterState, partitions: PartitionSet) {
        let releasing = cluster.shards.releasing().difference(partitions);
        if releasing != cluster.shards.releasing() {
            cluster.shards.set_releasing(releasing);
            self.running
                .retain(|partition, _| releasing.contains(*partition));
        }
    }

    /// Ends all releases and their pauses, because the layout has changed.
    pub(super) fn reset(&mut self, cluster: &mut ClusterState) {
        self.cancel(cluster, PartitionSet::ALL);
        self.postponed.clear();
    }

    /// Makes each release ask all its owners again.
    pub(super) fn reset_requests(&mut self) {
        for release in self.running.values_mut() {
            release.request = None;
        }
    }

    /// Returns true if this incarnation may bootstrap these partitions. It may not if it has
    /// written to one and then released it (invariant 18). Then this asks for a new incarnation.
    pub(super) fn has_fresh_incarnation(
        &self,
        step: &mut Step<'_>,
        cluster: &ClusterState,
        partitions: PartitionSet,
    ) -> bool {
        let Some(us) = step.view.replica() else {
            return false;
        };
        let mut released = self.released_by.iter();
        let has_released = released.any(|(id, by)| *by == us && partitions.contains(*id));
        if has_released && cluster.config.rules.renews_incarnation {
            step.commands.push(EngineCommand::RenewIncarnation(us));
            return false;
        }
        true
    }
}

/// Returns the owners that can confirm, and the partitions that all their owners can confirm.
fn confirming_owners(cluster: &ClusterState) -> (Owners, PartitionSet) {
    let mut owners = Owners::new();
    if cluster.is_excluded(cluster.config.store) {
        return (owners, PartitionSet::EMPTY);
    }
    for replica in cluster.peers.all_up() {
        let store = cluster.peers.get(replica).map(|peer| peer.store);
        if let Some(store) = store.filter(|store| !cluster.is_excluded(*store))
            && cluster.matching_status(replica).is_some()
        {
            owners.insert(store, replica);
        }
    }
    let mut owned = PartitionSet::EMPTY;
    let mut lacking = PartitionSet::EMPTY;
    for (store, theirs) in cluster.shards.owned() {
        let status = owners
            .get(store)
            .and_then(|replica| cluster.matching_status(*replica));
        let present = status.map_or(PartitionSet::EMPTY, |status| status.whole());
        owned = owned.union(*theirs);
        lacking = lacking.union(theirs.difference(present));
    }
    (owners, owned.difference(lacking))
}
