//! The newest [`Report`] of each node, and what follows from them: the topology and the open polls.
//!
//! Invariants: a report is stored as its origin made it. At most [`MAX_REPORTS`] are stored.
//!
//! A machine that went back to a snapshot has less than it last reported. So when a node connects
//! again, its old report stops counting.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use super::{
    history::History,
    progress::{Progress, WriteMark},
    relay_state::Urgency,
    stored::StoredReport,
    topology::Topology,
};
use crate::{
    MAX_REPORTED, Message, Report, ReportKind, ShardStatus,
    engine::{
        Backlog, EngineConfig, KnownVector, Now, Snapshot, View,
        membership::members::Members,
        peers::peer::Peers,
        scopes::{link_view::LinkView, projections::Projections},
        step::Step,
    },
};

/// Maximum number of stored reports.
const MAX_REPORTS: usize = 2 * MAX_REPORTED;

/// The report of a node that is neither a member nor reachable is dropped after this time, in
/// milliseconds. Until then, its entry in the member list may still be on its way.
const STRANGER_DROPPED_AFTER_MS: u64 = 60_000;

/// A poll that is not renewed ends after this time, in milliseconds.
pub const POLL_ENDS_AFTER_MS: u64 = 1_000;

/// The reports that this node has.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// By origin. Our own newest report is among them.
    stored: BTreeMap<ReplicaId, StoredReport>,
    /// How the backlog of each of the other origins develops.
    progress: BTreeMap<ReplicaId, Progress>,
    history: History,
    /// Our open poll, and when it ends.
    poll: Option<(u64, u64)>,
    /// The number of our last poll.
    last_poll: u64,
    topology: Topology,
    /// True if the topology has to be computed again.
    links_changed: bool,
    /// The number of reachable hubs that have no link to this node.
    relayed_hubs: usize,
}

impl Reports {
    /// Returns the newest report of an incarnation.
    pub(crate) fn get(&self, origin: ReplicaId) -> Option<&Report> {
        self.stored.get(&origin).map(|stored| &stored.report)
    }

    /// Like [`Self::get`], with all that this node knows about the report.
    pub(crate) fn stored(&self, origin: ReplicaId) -> Option<&StoredReport> {
        self.stored.get(&origin)
    }

    /// Returns all reports, ordered by origin.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &StoredReport> {
        self.stored.values()
    }

    pub(super) fn progress(&self, member: ReplicaId) -> Option<&Progress> {
        self.progress.get(&member)
    }

    /// Returns the number of our open poll.
    pub(crate) fn own_poll(&self) -> Option<u64> {
        self.poll.map(|(number, _)| number)
    }

    /// Returns the number of our last poll, open or not.
    pub(crate) const fn last_poll(&self) -> u64 {
        self.last_poll
    }

    /// Returns the peers to which this node forwards the pushes of `origin`.
    pub(crate) fn forwards_to(&mut self, origin: ReplicaId) -> &[ReplicaId] {
        self.topology.forwards_to(origin)
    }

    pub(crate) const fn topology(&self) -> &Topology {
        &self.topology
    }

    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    pub(crate) const fn relayed_hubs(&self) -> usize {
        self.relayed_hubs
    }

    /// Returns the status that a node has reported since it connected.
    pub(crate) fn shard_status(&self, replica: ReplicaId) -> Option<ShardStatus> {
        let stored = self.stored.get(&replica);
        let report = &stored.filter(|stored| !stored.is_outdated)?.report;
        Some(report.shards.as_ref()?.status)
    }

    /// Returns true if the report of a peer says that it is catching up.
    pub(crate) fn is_catching_up(&self, peer: ReplicaId) -> bool {
        self.get(peer).is_some_and(|report| report.catching_up)
    }

    /// Returns true if a node is a leaf, according to its handshake or its report.
    pub(crate) fn is_leaf(&self, peers: &Peers, replica: ReplicaId) -> bool {
        let report = self.get(replica);
        peers.get(replica).is_some_and(|peer| peer.is_leaf)
            || report.is_some_and(|report| report.kind == ReportKind::FromLeaf)
    }

    /// Returns true if other nodes need the reports of `origin`.
    pub(crate) fn is_relayed(&self, members: &Members, view: &dyn View, origin: ReplicaId) -> bool {
        Some(origin) == view.replica()
            || members.contains(origin)
            || self.topology.is_reachable(origin)
    }

    /// Stores the report of another node. Returns false if it is not the newest of its origin, or
    /// is refused. `link` is the view for that origin.
    pub(crate) fn insert(
        &mut self,
        step: &mut Step<'_>,
        link: &dyn View,
        config: &EngineConfig,
        peers: &mut Peers,
        from: Option<ReplicaId>,
        new: Report,
    ) -> bool {
        let origin = new.origin;
        // A hub sends such a report directly to its leaf, so a relayed copy is refused.
        if new.kind == ReportKind::ForLeaf && from != Some(origin) {
            return false;
        }
        let is_full = self.stored.len() >= MAX_REPORTS;
        let old = self.stored.get_mut(&origin);
        let old = match old {
            Some(old) if new.serial <= old.report.serial => {
                if from == Some(origin) && new.serial == old.report.serial {
                    // The origin itself confirms the stored report, so the report counts again.
                    old.is_outdated = false;
                } else if from == Some(origin) {
                    // The machine of the origin may have gone back to a snapshot. When the origin
                    // sees its newer report, it makes a report with a higher serial.
                    step.send(origin, Message::Reports(vec![old.report.clone()]));
                }
                return false;
            }
            None if is_full => return false,
            old => old,
        };
        let is_short = new.is_short();
        let mut vectors = (!is_short).then(|| new.decode(link, &[])).flatten();
        let (links_changed, old_poll) = match old {
            Some(old) => {
                if !config.rules.replaces_reports {
                    join_wrongly(vectors.as_mut(), old.vectors.as_deref());
                }
                (old.report.links != new.links, old.report.poll)
            }
            None => (true, None),
        };
        let poll = new.poll;
        let mut stored = StoredReport {
            report: new,
            vectors: vectors.map(Arc::from),
            is_covered: false,
            from,
            is_outdated: false,
            received_ms: step.now.monotonic_ms,
            compared_ms: step.now.monotonic_ms,
        };
        if is_short {
            stored.decode_short(&self.history, &Snapshot::from_view(step.view));
        } else if stored.report.scoped_leaf().is_some() {
            stored.compare_scoped(link);
        }
        if stored.report.kind.is_of_leaf_link() {
            // The vectors of old exchanges with many leaves would take much memory.
            if let Some(peer) = peers.up(origin).filter(|peer| peer.transfers() == 0)
                && let Some(vectors) = stored.vectors.as_ref().filter(|_| from == Some(origin))
            {
                for (partition, vector) in PartitionId::all().zip(vectors.iter()) {
                    peer.record_vector(partition, vector.clone());
                }
            }
        }
        self.stored.insert(origin, stored);
        self.links_changed |= links_changed;
        // A caller waits during a poll, so the report is then relayed with the highest urgency.
        peers.schedule_relay(if poll != old_poll || self.is_polled() {
            Urgency::Polled
        } else if links_changed {
            Urgency::Prompt
        } else {
            Urgency::Routine
        });
        true
    }

    /// Stores a new report of this node.
    pub(super) fn insert_own(&mut self, step: &Step<'_>, report: Report) {
        let stored = StoredReport {
            report,
            vectors: None,
            is_covered: false,
            from: None,
            is_outdated: false,
            received_ms: step.now.monotonic_ms,
            compared_ms: step.now.monotonic_ms,
        };
        self.stored.insert(stored.report.origin, stored);
    }

    /// Stops trusting the report of a peer that has connected again.
    pub(crate) fn mark_outdated(&mut self, peer: ReplicaId) {
        if let Some(stored) = self.stored.get_mut(&peer) {
            stored.is_outdated = true;
        }
    }

    /// Marks our newest report as one that is written to a bundle.
    pub(crate) fn mark_exported(&mut self, view: &dyn View) {
        let ours = view.replica().and_then(|us| self.stored.get_mut(&us));
        if let Some(ours) = ours.filter(|ours| !ours.report.is_short()) {
            ours.report.kind = ReportKind::Exported;
        }
    }

    /// Drops the reports that earlier hubs have made for this leaf.
    pub(crate) fn forget_other_hubs(&mut self, hub: ReplicaId) {
        self.stored
            .retain(|origin, stored| *origin == hub || stored.report.kind != ReportKind::ForLeaf);
    }

    /// Begins to compare partitions that have become present with their other replicas.
    pub(crate) fn on_partitions_gained(
        &mut self,
        step: &Step<'_>,
        peers: &mut Peers,
        gained: PartitionSet,
    ) {
        for (origin, stored) in &mut self.stored {
            let theirs = stored
                .report
                .shards
                .as_ref()
                .map(|shards| shards.status.present);
            if theirs.is_some_and(|theirs| !theirs.intersection(gained).is_empty()) {
                stored.vectors = stored.report.decode(step.view, &[]).map(Arc::from);
                if let Some(peer) = peers.up(*origin) {
                    peer.recheck_soon();
                }
            }
        }
    }

    /// Decodes the reports that could not be decoded before, and drops those of strangers.
    pub(crate) fn maintain(
        &mut self,
        step: &Step<'_>,
        peers: &mut Peers,
        members: &Members,
        projections: &Projections,
    ) {
        let mut stored = std::mem::take(&mut self.stored);
        stored.retain(|origin, stored| {
            let age_ms = step.now.monotonic_ms.saturating_sub(stored.received_ms);
            age_ms < STRANGER_DROPPED_AFTER_MS || self.is_relayed(members, step.view, *origin)
        });
        let current = LazyCell::new(|| Snapshot::from_view(step.view));
        for (origin, stored) in &mut stored {
            if stored.is_covered || Some(*origin) == step.view.replica() {
                continue;
            }
            if stored.report.is_short() {
                stored.decode_short(&self.history, &current);
            } else if stored.report.scoped_leaf().is_some() {
                let now_ms = step.now.monotonic_ms;
                if self.topology.is_reachable(*origin) || stored.is_comparison_due(now_ms) {
                    stored.compare_scoped(&projections.view(step.view, *origin));
                    stored.compared_ms = now_ms;
                }
            } else if stored.vectors.is_none() {
                let report = &stored.report;
                let cut = &stored.report.cut;
                let unknown = members
                    .iter()
                    .filter(|member| cut.entries(*member).is_none());
                let unknown: Vec<_> = unknown.collect();
                let without_them =
                    || (!unknown.is_empty()).then(|| report.decode(step.view, &unknown))?;
                stored.vectors = report
                    .decode(step.view, &[])
                    .or_else(without_them)
                    .map(Arc::from);
            }
        }
        self.progress
            .retain(|origin, _| stored.contains_key(origin));
        for peer in peers.iter_up() {
            peer.relay.retain(|origin| stored.contains_key(&origin));
        }
        self.stored = stored;
    }

    pub(super) fn record_history(&mut self, step: &Step<'_>, period_ms: u64) {
        self.history
            .record(step.view, step.now.monotonic_ms, period_ms);
    }

    /// Opens our poll, or keeps it open. Returns true if it is new.
    pub(crate) fn renew_poll(&mut self, now: Now, number: u64) -> bool {
        self.last_poll = number;
        let is_new = self.own_poll() != Some(number);
        self.poll = Some((number, now.monotonic_ms.saturating_add(POLL_ENDS_AFTER_MS)));
        is_new
    }

    /// Ends our poll if it was not renewed in time. Returns true then.
    pub(super) fn expire_poll(&mut self, now_ms: u64) -> bool {
        self.poll
            .take_if(|(_, ends_ms)| now_ms >= *ends_ms)
            .is_some()
    }

    /// Returns true if a caller at a reachable node waits for reports.
    pub(crate) fn is_polled(&self) -> bool {
        self.poll.is_some() || self.open_polls().next().is_some()
    }

    /// Returns the polls of reachable nodes, sorted. A leaf learns them from its hub.
    pub(super) fn open_polls(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        let reports = self.stored.values().map(|stored| &stored.report);
        let mut polls = BTreeMap::new();
        for report in reports {
            let is_our_hub = report.kind == ReportKind::ForLeaf;
            if (is_our_hub || report.poll.is_some()) && self.topology.is_reachable(report.origin) {
                polls.extend(report.poll.map(|number| (report.origin, number)));
                if is_our_hub {
                    polls.extend(report.polls_seen.iter().copied());
                }
            }
        }
        polls.into_iter()
    }

    pub(super) const fn invalidate_topology(&mut self) {
        self.links_changed = true;
    }

    pub(super) fn update_topology(&mut self, step: &Step<'_>, peers: &mut Peers) {
        // After a failed commit, this node has no incarnation, but its links can still end.
        let Some(us) = step.view.replica().or(self.topology.us()) else {
            return;
        };
        if !std::mem::take(&mut self.links_changed) {
            return;
        }
        for node in self.topology.reachable() {
            let progress = self.progress.entry(node).or_default();
            progress.reachable_ms = step.now.monotonic_ms;
        }
        let stored = self.stored.iter();
        let reported = stored.map(|(origin, stored)| (*origin, &stored.report.links[..]));
        self.topology = Topology::new(us, &peers.all_up(), &reported.collect());
        let is_relayed_hub = |node: &ReplicaId| !peers.is_up(*node) && !self.is_leaf(peers, *node);
        self.relayed_hubs = self.topology.reachable().filter(is_relayed_hub).count();
        peers.schedule_relay(Urgency::Prompt);
    }

    /// Records the backlog of each reachable member. Called once in each `period_ms`.
    pub(super) fn measure_progress(
        &mut self,
        step: &Step<'_>,
        peers: &mut Peers,
        projections: &Projections,
        backlogs: Vec<(ReplicaId, Backlog)>,
        period_ms: u64,
    ) {
        let mut mark = None;
        for (member, progress) in &mut self.progress {
            progress
                .awaited
                .take_if(|_| !self.topology.is_reachable(*member));
        }
        for (member, backlog) in backlogs {
            let peer = peers.up(member);
            let has_moved = peer.is_some_and(|peer| std::mem::take(&mut peer.has_moved));
            let progress = self.progress.get(&member);
            let awaited = progress.and_then(|progress| progress.awaited.as_ref());
            let link = projections.view(step.view, member);
            let has_arrived =
                awaited.is_some_and(|awaited| self.has_reported(member, &link, awaited));
            let keeps_up = has_arrived && backlog.incoming == 0;
            let progress = self.progress.entry(member).or_default();
            progress.measure(backlog.total(), period_ms, has_moved || keeps_up);
            if backlog.outgoing == 0 {
                progress.awaited = None;
            } else if has_arrived || progress.awaited.is_none() {
                let mark = mark.get_or_insert_with(|| WriteMark {
                    snapshot: Snapshot::from_view(step.view),
                    monotonic_ms: step.now.monotonic_ms,
                });
                progress.awaited = Some(mark.clone());
            }
        }
    }

    /// Returns true if the newest report of `member` covers the marked writes.
    pub(super) fn has_reported(
        &self,
        member: ReplicaId,
        link: &LinkView<'_>,
        mark: &WriteMark,
    ) -> bool {
        let Some(stored) = self.stored.get(&member) else {
            return false;
        };
        stored.vectors.as_ref().is_some_and(|vectors| {
            // This node has had the entries that the report omits, so their sum is enough.
            if stored.report.is_short() {
                return stored.report.difference().backlog(&mark.snapshot).outgoing == 0;
            }
            if link.is_scoped() {
                let marked = PartitionId::all().zip(mark.snapshot.vectors.iter());
                return marked.zip(vectors.iter()).all(|((id, ours), theirs)| {
                    theirs
                        .vector()
                        .includes(&link.partition(id).vector.meet(ours.vector()))
                });
            }
            vectors
                .iter()
                .zip(mark.snapshot.vectors.iter())
                .all(|(theirs, ours)| {
                    matches!(theirs, KnownVector::Unshared)
                        || theirs.hash() == ours.hash()
                        || theirs.vector().includes(ours.vector())
                })
        })
    }

    /// Returns when a member was last reachable. `None` if it is now, or never was since the start
    /// of this node.
    pub(crate) fn away_since(&self, peers: &Peers, member: ReplicaId) -> Option<u64> {
        let connected_ms = peers.get(member).map(|peer| peer.last_heard_ms);
        let progress = self.progress.get(&member);
        let since_ms = connected_ms.max(progress.map(|progress| progress.reachable_ms));
        since_ms.filter(|_| !self.topology.is_reachable(member))
    }
}

/// Joins a report with the one before. Simulations do this to show why nodes must not.
fn join_wrongly(new: Option<&mut Vec<KnownVector>>, old: Option<&[KnownVector]>) {
    let pairs = new.into_iter().flatten().zip(old.into_iter().flatten());
    for (new, old) in pairs {
        let mut joined = new.hashed();
        joined.join(&old.hashed());
        *new = KnownVector::Other(joined);
    }
}
