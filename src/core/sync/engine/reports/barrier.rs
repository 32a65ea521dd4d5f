//! A barrier: finds out when every reachable node has the writes that existed at its beginning.
//!
//! The caller opens a poll. The first report with which a node responds shows its writes, and the
//! *target* is the join of these reports. A node has passed when a report of it covers the target.
//! Later writes do not raise the target, so the barrier also ends in a cluster that never rests.
//!
//! When all nodes cover the target, partitions with equal vectors must have equal summaries too
//! (invariant 10). So without later writes, the barrier ends only when all have the same data.
//!
//! The caller owns the [`Barrier`], and the engine keeps no state for it. Only a hub has the
//! reports that a barrier needs.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use grapevine_model::{
    LayoutId, LeafId, LeafScope, PARTITIONS, PartitionId, PartitionSet, vector_term,
};

use crate::{
    Report,
    engine::{
        KnownVector, Now, View, cluster_state::ClusterState, repair::divergence::Divergences,
        scopes::link_view::LinkView, shards::replicas,
    },
};

/// A barrier probes a peer at most once in this time, in milliseconds.
const PROBE_PERIOD_MS: u64 = 2_000;

/// Maximum number of reports that one check adds to the target, and that it compares with it.
const MAX_REPORTS_PER_CHECK: usize = 32;

/// The vectors of the partitions that a node has.
type Vectors = BTreeMap<PartitionId, VersionVector>;

/// The writes for which a barrier waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarrierKind {
    /// Those that any node has.
    Convergence,
    /// Those that this node has, because it leaves. Digests are not compared.
    Departure(ReplicaId),
}

impl BarrierKind {
    /// Returns true if the barrier waits for a reachable node. A departure needs only the hubs, so
    /// that a silent leaf keeps nobody from leaving.
    #[must_use]
    pub fn waits_for(self, node: ReplicaId, is_leaf: bool) -> bool {
        match self {
            Self::Convergence => true,
            Self::Departure(leaver) => !is_leaf || node == leaver,
        }
    }
}

/// The state of one wait.
#[derive(Debug)]
pub struct Barrier {
    kind: BarrierKind,
    poll: u64,
    /// Set if the barrier includes partitions that this node lacks.
    scope: Option<ShardScope>,
    /// One vector for each partition.
    target: Vec<VersionVector>,
    /// The nodes whose writes are in the target.
    sources: BTreeSet<ReplicaId>,
    /// The nodes that cover the target.
    covering: BTreeSet<ReplicaId>,
    /// For other nodes, the serial of the last report that did not.
    lacking: BTreeMap<ReplicaId, u64>,
    /// With a layout, the partitions whose replicas have not passed a comparison yet.
    unverified: PartitionSet,
    /// Without a layout, the same for each peer, and the time of its last probe.
    probes: BTreeMap<ReplicaId, (PartitionSet, u64)>,
}

/// A node cannot decode the vector of a partition that it lacks. But reports name the entries of
/// the members, and all other entries stop changing, so their hashes become equal.
#[derive(Debug, PartialEq, Eq)]
struct ShardScope {
    layout: LayoutId,
    members: Vec<ReplicaId>,
}

/// The result of [`Engine::check_barrier`](crate::engine::Engine::check_barrier).
#[derive(Debug, Default)]
pub struct BarrierStatus {
    /// The nodes for which the barrier does not wait now.
    pub passed: BTreeSet<ReplicaId>,
    /// True if all nodes for which it waits have passed.
    pub is_complete: bool,
    /// True if they also have the same data, so that no later write is on its way.
    pub is_exact: bool,
    /// The caller must pass an [`Event::Probe`](crate::engine::Event::Probe) for each of these
    /// peers.
    pub probes: Vec<ReplicaId>,
}

impl ShardScope {
    /// Returns the entries of the members. `None` if the origin does not know all of them yet, or
    /// has another layout.
    fn vectors(&self, report: &Report) -> Option<Vectors> {
        let shards = report.shards.as_ref();
        let shards = shards.filter(|shards| shards.status.layout == self.layout)?;
        let partitions = shards.summaries();
        let mut vectors: Vectors = partitions
            .map(|(id, _)| (id, VersionVector::default()))
            .collect();
        for member in &self.members {
            for (id, seq) in report.cut.entries(*member)? {
                if let Some(vector) = vectors.get_mut(id) {
                    vector.advance(*member, *seq);
                }
            }
        }
        Some(vectors)
    }

    /// Returns the partitions whose replicas differ in more than the writes of members.
    fn mismatches<'a>(&self, reports: impl Iterator<Item = &'a Report>) -> Option<PartitionSet> {
        let mut mismatches = PartitionSet::EMPTY;
        let mut rests = BTreeMap::new();
        let mut summaries = BTreeMap::new();
        for report in reports {
            let vectors = self.vectors(report)?;
            for (id, summary) in report.shards.as_ref()?.summaries() {
                let terms = vectors[&id]
                    .iter()
                    .map(|(member, seq)| vector_term(member, seq));
                let rest = terms.fold(summary.vector_hash, u128::wrapping_sub);
                if *rests.entry(id).or_insert(rest) != rest
                    || *summaries
                        .entry((id, summary.vector_hash))
                        .or_insert(summary)
                        != summary
                {
                    mismatches.insert(id);
                }
            }
        }
        Some(mismatches)
    }
}

impl Barrier {
    /// Begins a barrier. The poll with this number must be new, and stay open.
    #[must_use]
    pub fn new(kind: BarrierKind, poll: u64) -> Self {
        Self {
            kind,
            poll,
            scope: None,
            target: vec![VersionVector::default(); PARTITIONS],
            sources: BTreeSet::new(),
            covering: BTreeSet::new(),
            lacking: BTreeMap::new(),
            unverified: PartitionSet::ALL,
            probes: BTreeMap::new(),
        }
    }

    fn add_source(&mut self, node: ReplicaId, vectors: &Vectors) {
        self.sources.insert(node);
        for (id, vector) in vectors {
            let target = &mut self.target[id.index()];
            let vector = &vector.with([(LeafScope::MARK, Seq::ZERO)]);
            if !target.includes(vector) {
                target.join(vector);
                self.covering.clear();
            }
        }
    }

    /// A scoped leaf needs only the writes that it sees, under the current version of its scope.
    fn is_covered_by(&self, link: &LinkView<'_>, vectors: &Vectors) -> bool {
        vectors.iter().all(|(id, vector)| {
            let target = &self.target[id.index()];
            let Some(filter) = link.filter(*id) else {
                return vector.includes(target);
            };
            let mut missing = target.raised_above(vector);
            !link.partitions().contains(*id)
                || (vector.get(LeafScope::MARK) == filter.scope.version()
                    && !missing.any(|(writer, _)| filter.is_visible(writer)))
        })
    }

    /// Advances the barrier by the newest reports.
    pub(crate) fn check(
        &mut self,
        cluster: &ClusterState,
        divergences: &Divergences,
        view: &dyn View,
        now: Now,
    ) -> BarrierStatus {
        let us = view.replica();
        let mut nodes: BTreeSet<ReplicaId> =
            cluster.reports.topology().reachable().chain(us).collect();
        nodes.retain(|node| {
            self.kind
                .waits_for(*node, cluster.reports.is_leaf(&cluster.peers, *node))
        });
        let mut agreeing = nodes.clone();
        agreeing.retain(|node| {
            let response = self.poll_response(cluster, view, *node);
            Some(*node) == us
                || response.is_some_and(|report| report.agrees(&cluster.link(view, *node)))
        });
        let is_exact = agreeing == nodes && replicas::disputed(cluster, view).is_empty();
        let mut probes = Vec::new();
        let passed = if is_exact {
            agreeing
        } else {
            self.update_target(cluster, view, &nodes);
            let mut passed = self.covering_nodes(cluster, view, &nodes);
            match self.kind {
                BarrierKind::Departure(_) => {}
                BarrierKind::Convergence if passed == nodes && self.scope.is_some() => {
                    self.verify_replicas(cluster, view, &mut passed);
                }
                BarrierKind::Convergence if passed == nodes => passed.retain(|node| {
                    agreeing.contains(node)
                        || (!has_our_vectors(cluster, view, *node)
                            && self.verify_peer(cluster, divergences, *node, now, &mut probes))
                }),
                // If this node lacks writes, an operator wants to know which nodes have them.
                BarrierKind::Convergence => {
                    if us.is_some_and(|us| !passed.contains(&us)) && agreeing != nodes {
                        passed = agreeing;
                    }
                }
            }
            passed
        };
        BarrierStatus {
            is_complete: passed == nodes,
            passed,
            is_exact,
            probes,
        }
    }

    /// Returns the report of `node`, if it was made after the barrier began.
    fn poll_response<'a>(
        &self,
        cluster: &'a ClusterState,
        view: &dyn View,
        node: ReplicaId,
    ) -> Option<&'a Report> {
        let us = view.replica()?;
        let stored = cluster.reports.stored(node);
        let report = &stored.filter(|stored| !stored.is_outdated)?.report;
        let seen = if node == us {
            report.poll
        } else {
            let ours = report.polls_seen.iter().find(|(origin, _)| *origin == us);
            ours.map(|(_, number)| *number)
        };
        (seen >= Some(self.poll) || !cluster.config.rules.waits_for_poll).then_some(report)
    }

    /// Returns the writes that `node` had at some moment after the barrier began.
    fn polled_vectors(
        &self,
        cluster: &ClusterState,
        view: &dyn View,
        node: ReplicaId,
    ) -> Option<Vectors> {
        let response = self.poll_response(cluster, view, node);
        if let Some(scope) = &self.scope {
            return scope.vectors(response?);
        }
        let link = cluster.link(view, node);
        let view = &link;
        if Some(node) == view.replica() || response?.agrees(view) {
            let present = view.inventory().present.iter();
            return Some(
                present
                    .map(|id| (id, view.partition(id).vector.clone()))
                    .collect(),
            );
        }
        let vectors = PartitionId::all().zip(cluster.reports.stored(node)?.current_vectors()?);
        let shared = vectors.filter(|(_, theirs)| !matches!(theirs, KnownVector::Unshared));
        Some(
            shared
                .map(|(id, theirs)| (id, theirs.vector().clone()))
                .collect(),
        )
    }

    /// Adds the writes of the nodes that have responded for the first time.
    fn update_target(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        nodes: &BTreeSet<ReplicaId>,
    ) {
        let layout = cluster
            .shards
            .layout_id()
            .filter(|_| self.kind == BarrierKind::Convergence);
        let scope = layout.map(|layout| ShardScope {
            layout,
            members: cluster.members.iter().collect(),
        });
        // A node that has gone may have the only copy of some writes of the target.
        let has_target =
            scope.is_none() && view.replica().is_some_and(|us| self.covering.contains(&us));
        if scope != self.scope || !(has_target || self.sources.is_subset(nodes)) {
            *self = Self::new(self.kind, self.poll);
            self.scope = scope;
        }
        let max_sources = self.sources.len() + MAX_REPORTS_PER_CHECK;
        for node in nodes - &self.sources {
            if self.sources.len() < max_sources
                && source_for(self.kind, node) == node
                && let Some(vectors) = self.polled_vectors(cluster, view, node)
                && !may_need_reset(cluster, view, node, &vectors)
            {
                self.add_source(node, &vectors);
            }
        }
    }

    /// Returns those of `nodes` that have all writes of the target.
    fn covering_nodes(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        nodes: &BTreeSet<ReplicaId>,
    ) -> BTreeSet<ReplicaId> {
        let mut compared = 0;
        for node in nodes - &self.covering {
            let serial = cluster.reports.get(node).map_or(0, |report| report.serial);
            let is_due =
                compared < MAX_REPORTS_PER_CHECK && self.lacking.get(&node) != Some(&serial);
            if (is_due || Some(node) == view.replica())
                && self.sources.contains(&source_for(self.kind, node))
                && let Some(vectors) = self.polled_vectors(cluster, view, node)
            {
                compared += 1;
                if self.is_covered_by(&cluster.link(view, node), &vectors) {
                    self.covering.insert(node);
                } else {
                    self.lacking.insert(node, serial);
                }
            }
        }
        nodes & &self.covering
    }

    /// Removes the other replicas of the partitions that have differed in every comparison.
    fn verify_replicas(
        &mut self,
        cluster: &ClusterState,
        view: &dyn View,
        nodes: &mut BTreeSet<ReplicaId>,
    ) {
        let reports = nodes.iter().filter_map(|node| cluster.reports.get(*node));
        if let Some(mismatches) = self
            .scope
            .as_ref()
            .and_then(|scope| scope.mismatches(reports))
        {
            self.unverified = self.unverified.intersection(mismatches);
        }
        nodes.retain(|node| {
            let present = cluster
                .reports
                .shard_status(*node)
                .map(|status| status.present);
            let present = present
                .unwrap_or(PartitionSet::ALL)
                .union(PartitionSet::SYSTEM);
            Some(*node) == view.replica() || present.intersection(self.unverified).is_empty()
        });
    }

    /// Returns true if probes have found no difference at equal vectors. A report without a layout
    /// has only the root digest, which says nothing while writes are on their way. A node without a
    /// link cannot be probed.
    fn verify_peer(
        &mut self,
        cluster: &ClusterState,
        divergences: &Divergences,
        node: ReplicaId,
        now: Now,
        probes: &mut Vec<ReplicaId>,
    ) -> bool {
        let Some(peer) = cluster.peers.connected(node) else {
            return true;
        };
        let (unverified, probed_ms) = self.probes.entry(node).or_insert_with(|| {
            probes.push(node);
            (PartitionSet::ALL, now.monotonic_ms)
        });
        // A partition is often open for a moment, so it only has to pass one of the probes.
        if let Some((mismatches, compared_ms)) = peer.mismatches
            && compared_ms >= *probed_ms
        {
            *unverified = unverified.intersection(mismatches);
        }
        let is_verified = unverified.is_empty() && !divergences.has_peer(node);
        if !is_verified && now.monotonic_ms >= *probed_ms + PROBE_PERIOD_MS {
            *probed_ms = now.monotonic_ms;
            probes.push(node);
        }
        is_verified
    }
}

/// Returns true if a leaf has writes that this node may never get: system data, or with a scope the
/// writes of other nodes. A target with such writes would stay out of reach, so the barrier waits
/// until they have arrived or the leaf has dropped them.
fn may_need_reset(
    cluster: &ClusterState,
    view: &dyn View,
    node: ReplicaId,
    vectors: &Vectors,
) -> bool {
    let link = cluster.link(view, node);
    LeafId::is_leaf(node)
        && vectors.iter().any(|(id, theirs)| {
            let ours = link.partition(*id);
            let mut ahead = theirs.raised_above(&ours.vector);
            ahead.any(|(writer, _)| {
                PartitionSet::SYSTEM.contains(*id)
                    || link
                        .filter(*id)
                        .is_some_and(|filter| !filter.scope.owns(writer))
            })
        })
}

fn has_our_vectors(cluster: &ClusterState, view: &dyn View, node: ReplicaId) -> bool {
    cluster
        .reports
        .get(node)
        .is_some_and(|report| report.cut.equals(&cluster.link(view, node)))
}

/// Returns the node whose writes must be in the target before `node` can pass.
const fn source_for(kind: BarrierKind, node: ReplicaId) -> ReplicaId {
    match kind {
        BarrierKind::Convergence => node,
        BarrierKind::Departure(leaver) => leaver,
    }
}
