//! The scope of sync under a layout: the partitions that both nodes have, if their layouts are equal.
//!
//! Invariant 14: nodes with different layouts exchange only the partitions of the system. A layout
//! only rises, and a node reports only a durable one. So a node that gets a request has at least
//! the layout under which the request was made.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{CommitRecord, PARTITIONS, PartitionId, PartitionSet};
use uuid::Uuid;

use crate::{
    ShardStatus,
    engine::{Engine, EngineCommand, View, step::Step},
    shard_report::ShortSummary,
};

impl Engine {
    /// Returns the status of a node that has our layout.
    pub(in crate::engine) fn matching_status(&self, replica: ReplicaId) -> Option<ShardStatus> {
        let ours = self.shards.layout_id()?;
        let status = self.reported_status(replica);
        status.filter(|status| status.layout == ours || !self.config.rules.compares_layouts)
    }

    /// Returns true if the store is evicted, and so takes no part in moves (invariant 20).
    pub(in crate::engine) fn is_excluded(&self, store: Uuid) -> bool {
        self.config.rules.excludes_evicted_replicas && self.evictions.is_evicted(store)
    }

    /// Returns the partitions that this node and a peer compare, if one of them has a layout.
    pub(in crate::engine) fn sharded_scope(&self, replica: ReplicaId) -> PartitionSet {
        let present = self.shards.inventory.present;
        // An evicted store does not rejoin user data from another one.
        let are_evicted = self.is_excluded(self.config.store)
            && (self.peers.get(replica)).is_some_and(|peer| self.is_excluded(peer.store));
        let status = self.matching_status(replica).filter(|_| !are_evicted);
        let theirs = match status {
            // It must rejoin from a node that has all deletions.
            Some(status) if self.is_excluded(self.config.store) => status.whole(),
            Some(status) => status.present,
            None => PartitionSet::EMPTY,
        };
        theirs.intersection(present).union(PartitionSet::SYSTEM)
    }

    /// Pushes local writes to those of `peers` that have their partitions.
    pub(in crate::engine) fn push_to_replicas(
        &self,
        step: &mut Step<'_>,
        peers: Vec<ReplicaId>,
        records: &Arc<[CommitRecord]>,
    ) {
        let written: PartitionSet = records.iter().map(|record| record.partition).collect();
        let mut receivers: BTreeMap<PartitionSet, Vec<ReplicaId>> = BTreeMap::new();
        for peer in peers {
            let status = self.matching_status(peer);
            let theirs = status.map_or(PartitionSet::EMPTY, |status| {
                status.present.difference(status.releasing)
            });
            let partitions = theirs.union(PartitionSet::SYSTEM).intersection(written);
            if !partitions.is_empty() {
                receivers.entry(partitions).or_default().push(peer);
            }
        }
        for (partitions, peers) in receivers {
            let records = if partitions == written {
                Arc::clone(records)
            } else {
                let selected = records
                    .iter()
                    .filter(|record| partitions.contains(record.partition));
                selected.cloned().collect()
            };
            step.commands.push(EngineCommand::Push(peers, records));
        }
    }

    /// Handles a report of a node that changes its status from `before`.
    pub(in crate::engine) fn follow_status(
        &mut self,
        origin: ReplicaId,
        before: Option<ShardStatus>,
    ) {
        let status = self.reported_status(origin);
        self.shards.record_change();
        let layout = |status: Option<ShardStatus>| status.map(|status| status.layout);
        self.change_scope(origin, layout(status) != layout(before));
    }

    /// Ends the transfers from a peer that are out of scope, and compares the others again. Pushes
    /// were not exchanged for a partition that enters the scope.
    pub(super) fn change_scope(&mut self, replica: ReplicaId, has_new_layout: bool) {
        let scope = self.scope(replica);
        let sources = self.bootstrap_source(replica);
        let Some(peer) = self.peers.up(replica) else {
            return;
        };
        if has_new_layout {
            peer.forget_vectors();
        }
        peer.recheck = true;
        peer.rechecks = 0;
        let pulls = peer.pulls.iter();
        let ended = pulls.filter(|(partition, _)| !scope.union(sources).contains(**partition));
        for id in ended.map(|(_, id)| *id).collect::<Vec<_>>() {
            self.abandon(id);
        }
        self.rejoin
            .take_if(|rejoin| rejoin.peer == replica && !scope.contains(rejoin.partition));
        self.repair
            .take_if(|repair| repair.peer == replica && !scope.contains(repair.partition));
        self.divergences.retain(replica, scope);
    }

    /// Begins to compare partitions that have become present with their other replicas.
    pub(in crate::engine) fn share(&mut self, step: &Step<'_>, gained: PartitionSet) {
        for (origin, stored) in &mut self.reports.stored {
            let theirs = stored
                .report
                .shards
                .as_ref()
                .map(|shards| shards.status.present);
            if theirs.is_some_and(|theirs| !theirs.intersection(gained).is_empty()) {
                stored.vectors = stored.report.decode(step.view, &[]).map(Arc::from);
                if let Some(peer) = self.peers.up(*origin) {
                    peer.recheck = true;
                    peer.rechecks = 0;
                }
            }
        }
    }

    /// Returns the partitions whose reachable replicas differ, by their last reports.
    pub(in crate::engine) fn disputed(&self, view: &dyn View) -> PartitionSet {
        let mut disputed = PartitionSet::EMPTY;
        if self.shards.layout.is_none() {
            return disputed;
        }
        let mut first: Vec<Option<ShortSummary>> = vec![None; PARTITIONS];
        for partition in view.inventory().present.iter() {
            first[partition.index()] = Some(view.summary(partition).into());
        }
        let reachable = self.topology.reachable();
        let reports = reachable.filter_map(|replica| self.reports.get(replica)?.shards.as_ref());
        for (partition, summary) in reports.flat_map(crate::ShardReport::summaries) {
            if *first[partition.index()].get_or_insert(summary) != summary {
                disputed.insert(partition);
            }
        }
        disputed
    }

    /// Returns the partitions that `nodes` have or bootstrap. Returns `None` unless all have
    /// reported under our layout.
    pub(super) fn stored_by(&self, nodes: impl Iterator<Item = ReplicaId>) -> Option<PartitionSet> {
        let mut statuses = nodes.map(|node| self.matching_status(node));
        statuses.try_fold(PartitionSet::EMPTY, |stored, status| {
            let copying = status?.bootstrapping.difference(status?.present);
            Some(stored.union(status?.whole()).union(copying))
        })
    }

    /// In an evicted store, counts the partitions as rejoined that it lacks, or that all members
    /// lack that are not evicted (invariant 20).
    pub(super) fn rejoin_unshared(&mut self, step: &mut Step<'_>) {
        let member_list = PartitionId::member_list();
        if !self.has_rejoined_since_eviction(member_list) || !self.is_settled(step.view) {
            return;
        }
        let is_source = |node: &ReplicaId| {
            let store = self
                .reports
                .stored
                .get(node)
                .map(|stored| stored.report.store);
            Some(*node) != step.view.replica()
                && !store.is_some_and(|store| self.evictions.is_evicted(store))
        };
        let others = self.gc.members().chain(self.topology.reachable());
        let elsewhere = self.stored_by(others.filter(is_source));
        let awaited =
            (self.shards.inventory.present).intersection(elsewhere.unwrap_or(PartitionSet::ALL));
        for partition in PartitionSet::USER.difference(awaited).iter() {
            if !self.has_rejoined_since_eviction(partition) {
                self.returned(step, partition);
            }
        }
    }
}
