//! Reports between a hub and its leaves.
//!
//! A leaf gets no report but that of its hub. Both are *short*: they name the writes of the two
//! ends of the link, and the entries that have just changed (`state::history`). The hub relays the
//! report of a leaf to the other hubs. It passes their polls on, and tells what is causally stable
//! (`stability`).
//!
//! Invariant: neither the size nor the number of these reports depends on the number of members.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;

use crate::{
    MAX_REPORTED, Message, Report, ReportKind, StableCut,
    engine::{
        Backlog, Engine, Snapshot, View,
        peers::{peer::Peer, violation::Violation},
        state::{
            leaves::{SentReport, Stability},
            relay::Urgency,
            reports::StoredReport,
        },
        step::Step,
    },
};

/// Maximum number of leaves that get a report in one step, so that messages need not wait long.
const MAX_LEAVES_PER_STEP: usize = 32;

/// Each leaf adds this to the least time between two reports on changes, in milliseconds. So a hub
/// handles about 200 reports a second at most, even while a caller waits.
const PAUSE_PER_LEAF_MS: u64 = 5;

impl Engine {
    /// Returns true if a node is a leaf, according to its handshake or its report.
    pub(crate) fn is_leaf(&self, replica: ReplicaId) -> bool {
        let report = self.reports.get(replica);
        self.peers.get(replica).is_some_and(|peer| peer.is_leaf)
            || report.is_some_and(|report| report.kind == ReportKind::FromLeaf)
    }

    /// Returns the least time between two reports on changes; 0 in a cluster without leaves.
    pub(crate) fn fleet_pause_ms(&self) -> u64 {
        let leaves = if self.config.metered {
            self.gc.members().count()
        } else {
            let stored = self.reports.stored.values();
            stored
                .filter(|stored| stored.report.kind.is_short())
                .count()
        };
        PAUSE_PER_LEAF_MS * leaves as u64
    }

    /// Returns a short report of this node, without links.
    pub(crate) fn short_report(
        &self,
        step: &Step<'_>,
        us: ReplicaId,
        current: &Snapshot,
    ) -> Report {
        let mut cut = self.reports.history.encode(step.view, current);
        cut.name_all(us, &current.vectors);
        let kind = if self.config.metered {
            ReportKind::FromLeaf
        } else {
            ReportKind::ForLeaf
        };
        let ids = (us, self.config.store);
        let serial = self.reports.next_serial(step.now);
        self.with_status(step, Report::with_cut(ids, serial, step.view, kind, cut))
    }

    /// Sends a new report to the leaves that need one.
    pub(crate) fn report_to_leaves(&mut self, step: &mut Step<'_>) {
        let Some(us) = step.view.replica().filter(|_| self.shards.layout.is_none()) else {
            return;
        };
        let ours = self.reports.poll.map(|(number, _)| (us, number));
        let polls: Vec<_> = self.open_polls().chain(ours).take(MAX_REPORTED).collect();
        let least_ms = self.fleet_pause_ms();
        let leaves = self.peers.leaves();
        let due = leaves.filter(|leaf| self.needs_hub_report(step, *leaf, &polls, least_ms));
        let mut due: Vec<_> = due
            .map(|(leaf, peer)| (peer.relay.hub_report_ms(), leaf))
            .collect();
        if due.is_empty() {
            return;
        }
        due.sort_unstable();
        let current = Snapshot::from_view(step.view);
        let shared = self.short_report(step, us, &current);
        self.reports.serial = shared.serial;
        for (_, leaf) in due.into_iter().take(MAX_LEAVES_PER_STEP) {
            let cycle = self.stability_for(leaf).cloned();
            let Some(peer) = self.peers.up(leaf) else {
                continue;
            };
            let before = peer.relay.hub_report.take().and_then(|sent| sent.stability);
            let base = before.as_ref().map_or(&current, |(_, known)| known);
            let (stable, known) = cycle.as_ref().map(|cycle| cycle.encode(base)).unzip();
            peer.relay.hub_report = Some(SentReport {
                sent_ms: step.now.monotonic_ms,
                root: shared.root,
                catching_up: shared.catching_up,
                pulled: self.reports.pulled,
                polls: polls.clone(),
                stability: cycle.zip(known),
            });
            let report = Box::new(shared.clone().with_link(leaf, &current.vectors));
            step.send(leaf, Message::HubReport { report, stable });
        }
    }

    /// Returns true if a leaf has to hear of a change, and its link has paused for long enough.
    fn needs_hub_report(
        &self,
        step: &Step<'_>,
        (leaf, peer): (ReplicaId, &Peer),
        polls: &[(ReplicaId, u64)],
        least_ms: u64,
    ) -> bool {
        let Some(sent) = &peer.relay.hub_report else {
            return true;
        };
        let sent_cycle = sent.stability.as_ref().map(|(cycle, _)| Arc::as_ptr(cycle));
        let has_news = sent.root != step.view.root()
            || (sent.catching_up && !self.is_fetching())
            || sent_cycle != self.stability_for(leaf).map(Arc::as_ptr);
        let pause_ms = if sent.polls != polls {
            Urgency::Polled.pause_ms(&self.config)
        } else if !has_news {
            self.config.refresh_period_ms
        } else if !polls.is_empty() {
            Urgency::Polled.pause_ms(&self.config).max(least_ms)
        } else if sent.pulled == self.reports.pulled {
            Urgency::Routine.pause_ms(&self.config)
        } else {
            Urgency::Prompt.pause_ms(&self.config).max(least_ms)
        };
        let due_ms = sent.sent_ms.saturating_add(pause_ms);
        step.now.monotonic_ms >= due_ms.max(peer.relay.congested_until_ms)
    }

    /// Returns the last cycle, unless the leaf is too far behind to decode it.
    fn stability_for(&self, leaf: ReplicaId) -> Option<&Arc<Stability>> {
        self.reports.stored.get(&leaf)?.current_vectors()?;
        self.gc.stability.as_ref()
    }

    /// Handles the report of our hub.
    pub(crate) fn on_hub_report(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        report: Report,
        stable: Option<StableCut>,
    ) -> Result<(), Violation> {
        let is_valid = report.is_valid() && stable.as_ref().is_none_or(StableCut::is_valid);
        let is_for_us = self.config.metered && report.kind == ReportKind::ForLeaf;
        if !is_valid || !is_for_us || report.origin != sender {
            return Err(Violation::Report);
        }
        let is_new = self
            .reports
            .get(sender)
            .is_none_or(|old| old.serial < report.serial);
        self.reports.stored.retain(|origin, stored| {
            *origin == sender || stored.report.kind != ReportKind::ForLeaf
        });
        self.accept_reports(step, sender, vec![report]);
        if is_new {
            self.receive_stability(step, sender, stable);
        }
        Ok(())
    }

    /// Returns the writes that only one of this node and the origin of a short report has. A hub
    /// has too many leaves to compare all their vectors.
    pub(crate) fn short_backlog(&self, view: &dyn View, stored: &StoredReport) -> Backlog {
        let report = &stored.report;
        if report.cut.equals(view) {
            return Backlog::default();
        }
        let mut backlog = Backlog::default();
        if stored.is_covered && !self.config.metered {
            backlog.outgoing = self
                .reports
                .history
                .writes()
                .saturating_sub(report.cut.writes());
        } else {
            backlog = report.difference().backlog(&Snapshot::from_view(view));
        }
        if backlog.total() == 0 {
            // The vectors differ, so one side lacks something.
            backlog.outgoing = 1;
        }
        backlog
    }
}
