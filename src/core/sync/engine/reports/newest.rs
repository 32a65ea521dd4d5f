//! The newest [`Report`] of each member. `own_report` makes that of this node.
//!
//! Reports tell the nodes what each other has, so that nodes that agree need not ask. They show
//! what to pull (`reconcile`), what every member has (`gc`), and who is alive (`topology`). `relay`
//! passes them on.
//!
//! A node reports at once when its links change, and after a pause when its data changes. It
//! repeats its report rarely, in case one was lost. A *poll* asks all members for a new report.
//!
//! Invariants: a report is stored as its origin made it. At most [`MAX_REPORTS`] are stored.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionId;

use super::{relay::MAX_BATCH, topology::Topology};
use crate::{
    MAX_REPORTED, Message, Report, ReportKind,
    engine::{
        Engine, KnownVector, Snapshot,
        peers::violation::Violation,
        state::{relay::Urgency, reports::StoredReport},
        step::Step,
    },
};

/// Maximum number of stored reports.
const MAX_REPORTS: usize = 2 * MAX_REPORTED;

/// The report of a node that is neither a member nor reachable is dropped after this time, in
/// milliseconds. Until then, its entry in the member list may still be on its way.
const STRANGER_DROPPED_AFTER_MS: u64 = 60_000;

/// A node with many peers reports less often: for each peer, this share of the report period.
const PEERS_PER_PERIOD: u64 = 5;

/// So many leaves count as one such peer. They only make the report longer.
const LEAVES_PER_PEER: usize = 10;

/// For so many hubs without a link to it, a node pauses for half of the report period.
const HUBS_PER_PAUSE_STEP: usize = 10;

/// A poll that is not renewed ends after this time, in milliseconds.
pub const POLL_ENDS_AFTER_MS: u64 = 1_000;

impl Engine {
    /// Handles the reports of a peer.
    pub(crate) fn receive_reports(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        reports: Vec<Report>,
    ) -> Result<(), Violation> {
        let is_sorted = reports.is_sorted_by(|one, next| one.origin < next.origin);
        // A leaf may return the report of its hub.
        let is_valid = |report: &Report| {
            report.is_valid() && (report.kind != ReportKind::ForLeaf || self.is_leaf(sender))
        };
        if reports.len() > MAX_BATCH || !is_sorted || !reports.iter().all(is_valid) {
            return Err(Violation::Report);
        }
        self.accept_reports(step, sender, reports);
        Ok(())
    }

    /// Stores valid reports, and answers the polls that they begin.
    pub(crate) fn accept_reports(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        reports: Vec<Report>,
    ) {
        let mut is_polled = false;
        for report in reports {
            if let Some(peer) = self.peers.up(sender) {
                peer.relay.record_known(&report);
            }
            let origin = report.origin;
            let status = self.reported_status(report.origin);
            is_polled |= self.store_report(step, Some(sender), report);
            if self.reported_status(origin) != status {
                self.follow_status(origin, status);
            }
        }
        if is_polled {
            self.update_topology(step);
            self.issue_report(step, Urgency::Polled);
        }
        // A caller waits, so these do not wait for the next tick. But many hubs would then relay each
        // report in a message of its own.
        let is_small = self.flood_pause_ms() == 0;
        if is_polled || (is_small && self.is_polled() && !self.topology.is_full_mesh()) {
            self.relay_reports(step);
        }
    }

    /// Handles the reports of a bundle.
    pub(crate) fn import_reports(&mut self, step: &mut Step<'_>, reports: Vec<Report>) {
        for report in reports.into_iter().filter(Report::is_valid) {
            // A leaf keeps the report that its hub has made for it.
            if !(self.config.metered && self.peers.is_up(report.origin)) {
                self.store_report(step, None, report);
            }
        }
        self.reports.record_pulled();
        // The bundle has brought the whole member list of its writer.
        self.record_member_contact();
    }

    /// Stores a report if it is the newest of its origin. Returns true if it begins a poll.
    fn store_report(&mut self, step: &mut Step<'_>, from: Option<ReplicaId>, new: Report) -> bool {
        let origin = new.origin;
        if Some(origin) == step.view.replica() {
            // This machine went back to a snapshot. Its next report must replace this one.
            if self
                .reports
                .get(origin)
                .is_none_or(|ours| new.serial > ours.serial)
            {
                self.reports.serial = self.reports.serial.max(new.serial);
                self.reports.request(Urgency::Prompt);
            }
            if let Some(peer) = from.and_then(|sender| self.peers.up(sender)) {
                peer.relay.hub_report = None;
            }
            return false;
        }
        if new.kind == ReportKind::ForLeaf && from != Some(origin) {
            return false;
        }
        let is_full = self.reports.stored.len() >= MAX_REPORTS;
        let old = self.reports.stored.get_mut(&origin);
        let old = match old {
            Some(old) if new.serial <= old.report.serial => {
                if from == Some(origin) && new.serial == old.report.serial {
                    old.is_outdated = false;
                } else if from == Some(origin) {
                    step.send(origin, Message::Reports(vec![old.report.clone()]));
                }
                return false;
            }
            None if is_full => return false,
            old => old,
        };
        let is_short = new.kind.is_short();
        let mut vectors = (!is_short).then(|| new.decode(step.view, &[])).flatten();
        let (links_changed, old_poll) = match old {
            Some(old) => {
                if !self.config.rules.replaces_reports {
                    join_wrongly(vectors.as_mut(), old.vectors.as_deref());
                }
                (old.report.links != new.links, old.report.poll)
            }
            None => (true, None),
        };
        let root = new.root;
        let poll = new.poll;
        let agrees = new.shards.is_some().then(|| new.agrees(step.view));
        let mut stored = StoredReport {
            report: new,
            vectors: vectors.map(Arc::from),
            is_covered: false,
            from,
            is_outdated: false,
            received_ms: step.now.monotonic_ms,
        };
        if is_short {
            stored.decode_short(&self.reports.history, &Snapshot::from_view(step.view));
            // The vectors of old exchanges with many leaves would take much memory.
            if let Some(peer) = self.peers.up(origin).filter(|peer| peer.transfers() == 0)
                && let Some(vectors) = stored.vectors.as_ref().filter(|_| from == Some(origin))
            {
                for (partition, vector) in PartitionId::all().zip(vectors.iter()) {
                    peer.record_vector(partition, vector.clone());
                }
            }
        }
        self.reports.stored.insert(origin, stored);
        self.reports.links_changed |= links_changed;
        self.schedule_relay(match () {
            () if poll != old_poll || self.is_polled() => Urgency::Polled,
            () if links_changed => Urgency::Prompt,
            () => Urgency::Routine,
        });
        if from == Some(origin) {
            // The root digest in a report with a layout covers other partitions than ours.
            let shared = || self.shared_root(step.view, origin);
            if let Some(root) = agrees.map_or(Some(root), |agrees| agrees.then(shared)) {
                self.record_root(step, origin, root);
            } else if let Some(peer) = self.peers.up(origin) {
                peer.root = None;
            }
        }
        from.is_some() && poll > old_poll
    }

    /// Begins the poll with this number, or renews it.
    pub(crate) fn poll(&mut self, step: &mut Step<'_>, number: u64) {
        let ends_ms = step.now.monotonic_ms.saturating_add(POLL_ENDS_AFTER_MS);
        let before = self.reports.poll.replace((number, ends_ms));
        if before.is_none_or(|(before, _)| before != number) {
            self.update_topology(step);
            self.issue_report(step, Urgency::Polled);
            self.relay_reports(step);
        }
    }

    /// Returns true if a caller at a reachable node waits for reports.
    pub(crate) fn is_polled(&self) -> bool {
        self.reports.poll.is_some() || self.open_polls().next().is_some()
    }

    /// Returns the polls of reachable nodes, sorted. A leaf learns them from its hub.
    pub(crate) fn open_polls(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        let reports = self.reports.stored.values().map(|stored| &stored.report);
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

    /// Returns true if the report of a peer says that it is catching up.
    pub(crate) fn is_catching_up(&self, peer: ReplicaId) -> bool {
        self.reports
            .get(peer)
            .is_some_and(|report| report.catching_up)
    }

    /// Handles a change of our own links.
    pub(crate) fn links_changed(&mut self, step: &Step<'_>) {
        self.reports.links_changed = true;
        self.reports.request(Urgency::Prompt);
        self.update_topology(step);
    }

    pub(crate) fn update_topology(&mut self, step: &Step<'_>) {
        let Some(us) = step.view.replica() else {
            return;
        };
        if !std::mem::take(&mut self.reports.links_changed) {
            return;
        }
        for node in self.topology.reachable() {
            let progress = self.reports.progress.entry(node).or_default();
            progress.reachable_ms = step.now.monotonic_ms;
        }
        let stored = self.reports.stored.iter();
        let reported = stored.map(|(origin, stored)| (*origin, &stored.report.links[..]));
        self.topology = Topology::new(us, &self.peers.all_up(), &reported.collect());
        let is_relayed_hub = |node: &ReplicaId| !self.peers.is_up(*node) && !self.is_leaf(*node);
        self.reports.relayed_hubs = self.topology.reachable().filter(is_relayed_hub).count();
        self.schedule_relay(Urgency::Prompt);
    }

    /// Makes our report when it is due, and sends what the peers lack.
    pub(crate) fn report(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        self.update_topology(step);
        if self.reports.poll.take_if(|poll| now_ms >= poll.1).is_some() {
            self.reports.request(Urgency::Polled);
        }
        if self.shards.layout.is_none() {
            self.reports
                .history
                .record(step.view, now_ms, self.config.report_period_ms);
        }
        // The report of a hub with many leaves is long, and their links change often.
        let pause_ms = self.fleet_pause_ms().max(self.flood_pause_ms());
        let is_paused = now_ms < self.reports.issued_ms + pause_ms;
        let requested = self
            .reports
            .due
            .filter(|_| !is_paused || self.config.metered);
        let routine = || self.routine_report(step).filter(|_| !is_paused);
        if let Some(urgency) = requested.or_else(routine) {
            self.issue_report(step, urgency);
        } else if self.shards.layout.is_some() {
            self.report_to_replicas(step);
        }
        self.relay_reports(step);
        self.report_to_leaves(step);
        if now_ms >= self.reports.maintenance_ms {
            self.reports.maintenance_ms = now_ms + self.crowded_period_ms();
            self.maintain_reports(step);
            self.measure_progress(step, self.crowded_period_ms());
        }
    }

    /// Returns the least time between two reports that are relayed to many hubs. Each hub decodes
    /// each report, and while hubs join, the links of all of them change.
    const fn flood_pause_ms(&self) -> u64 {
        let steps = (self.reports.relayed_hubs / HUBS_PER_PAUSE_STEP) as u64;
        self.config.report_period_ms.saturating_mul(steps) / 2
    }

    /// Returns the report period, or with many peers a longer time. Work for each peer that has this
    /// period costs the same in a cluster of any size.
    pub(crate) fn crowded_period_ms(&self) -> u64 {
        let leaves = self.peers.leaves().count();
        let peers = self.peers.all_up().len() - leaves + leaves / LEAVES_PER_PEER;
        let peers = ((peers + self.reports.relayed_hubs) as u64).max(PEERS_PER_PERIOD);
        self.config.report_period_ms.saturating_mul(peers) / PEERS_PER_PERIOD
    }

    /// Decodes the reports that could not be decoded before, and drops those of strangers.
    pub(crate) fn maintain_reports(&mut self, step: &Step<'_>) {
        let mut stored = std::mem::take(&mut self.reports.stored);
        stored.retain(|origin, stored| {
            let age_ms = step.now.monotonic_ms.saturating_sub(stored.received_ms);
            age_ms < STRANGER_DROPPED_AFTER_MS || self.is_relayed(step.view, *origin)
        });
        let current = LazyCell::new(|| Snapshot::from_view(step.view));
        for (origin, stored) in &mut stored {
            if stored.is_covered || Some(*origin) == step.view.replica() {
                continue;
            }
            if stored.report.kind.is_short() {
                stored.decode_short(&self.reports.history, &current);
            } else if stored.vectors.is_none() {
                let report = &stored.report;
                let cut = &stored.report.cut;
                let unknown = self
                    .gc
                    .members()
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
        (self.reports.progress).retain(|origin, _| stored.contains_key(origin));
        for peer in self.peers.iter_up() {
            peer.relay.retain(|origin| stored.contains_key(&origin));
        }
        self.reports.stored = stored;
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
