//! The report of this node: when a change needs a new one, and what it contains.

use std::collections::BTreeSet;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionSet;

use crate::{
    MAX_REPORTED, Report,
    engine::{
        Engine, Snapshot,
        state::{
            relay::Urgency,
            reports::{Broadcast, StoredReport},
        },
        step::Step,
        view::root_digest,
    },
};

/// The least time between two reports while a poll is open, in milliseconds.
const POLLED_PERIOD_MS: u64 = 100;

impl Engine {
    /// Returns the urgency of a report that is due because time has passed.
    pub(crate) fn routine_report(&self, step: &Step<'_>) -> Option<Urgency> {
        let us = step.view.replica()?;
        let Some(last) = self.reports.get(us) else {
            return Some(Urgency::Prompt);
        };
        let age_ms = step.now.monotonic_ms.saturating_sub(self.reports.issued_ms);
        let period_ms = self.config.report_period_ms;
        let (urgency, pause_ms) = if self.is_polled() {
            (Urgency::Polled, POLLED_PERIOD_MS.min(period_ms))
        } else if self.has_new_status(last) {
            (Urgency::Prompt, self.status_pause_ms())
        } else if self.reports.has_pulled {
            (Urgency::Prompt, period_ms)
        } else {
            (Urgency::Routine, self.crowded_period_ms())
        };
        let is_due = age_ms >= self.config.refresh_period_ms
            || (age_ms >= pause_ms && self.has_news(step, last));
        is_due.then_some(urgency)
    }

    /// Returns true if all peers have to hear of a change since our report `last`.
    pub(crate) fn has_news(&self, step: &Step<'_>, last: &Report) -> bool {
        let age_ms = step.now.monotonic_ms.saturating_sub(self.reports.issued_ms);
        let has_writes = match &last.shards {
            Some(shards) if !self.is_polled() => self.has_writes_for_all(step.view, shards, age_ms),
            Some(_) | None => last.root != step.view.root(),
        };
        has_writes
            || self.has_new_status(last)
            || (self.open_polls()).any(|poll| !last.polls_seen.contains(&poll))
            || (last.catching_up && !self.is_fetching())
            || (!last.settled && self.is_settled(step.view))
            || (!last.kind.is_short()
                && (self.gc.members().take(MAX_REPORTED))
                    .any(|member| last.cut.entries(member).is_none()))
    }

    /// Returns true if our partitions have changed since the report `last`.
    fn has_new_status(&self, last: &Report) -> bool {
        last.shards.as_ref().map(|shards| shards.status) != self.shards.status()
    }

    /// Makes a new report for all peers.
    pub(crate) fn issue_report(&mut self, step: &Step<'_>, urgency: Urgency) {
        if step.view.replica().is_some() {
            self.make_report(step, urgency);
            self.reports.issued_ms = step.now.monotonic_ms;
            self.reports.broadcast = Broadcast {
                serial: self.reports.serial,
                system: root_digest(step.view, PartitionSet::SYSTEM),
                reported_ms: step.now.monotonic_ms,
            };
        }
    }

    pub(crate) fn make_report(&mut self, step: &Step<'_>, urgency: Urgency) {
        let Some(us) = step.view.replica() else {
            return;
        };
        let mut links = self.peers.all_up();
        let report = if self.config.metered && step.view.layout().is_none() {
            let current = Snapshot::from_view(step.view);
            let report = self.short_report(step, us, &current);
            match links.first() {
                Some(hub) => report.with_link(*hub, &current.vectors),
                None => report,
            }
        } else {
            let members = self.gc.members().chain(self.topology.reachable());
            let members: BTreeSet<ReplicaId> = members.chain([us]).collect();
            let serial = self.reports.next_serial(step.now);
            let report = Report::new((us, self.config.store), serial, step.view, &members);
            links.truncate(MAX_REPORTED);
            self.with_status(step, Report { links, ..report })
        };
        let serial = report.serial;
        let stored = StoredReport {
            report,
            vectors: None,
            is_covered: false,
            from: None,
            is_outdated: false,
            received_ms: step.now.monotonic_ms,
        };
        self.reports.stored.insert(us, stored);
        self.reports.serial = serial;
        self.reports.has_pulled = false;
        let requested = self.reports.due.take();
        self.schedule_relay(requested.map_or(urgency, |requested| requested.max(urgency)));
    }

    /// Adds the state of this node, other than its data and its links, to a new report.
    pub(crate) fn with_status(&self, step: &Step<'_>, mut report: Report) -> Report {
        if let Some(shards) = &mut report.shards {
            shards.status.releasing = self.shards.releasing.intersection(shards.status.present);
        }
        report.settled = self.is_settled(step.view);
        report.catching_up = self.is_fetching() && !report.cut.open().is_empty();
        report.poll = self.reports.poll.map(|(number, _)| number);
        report.polls_seen = self.open_polls().take(MAX_REPORTED).collect();
        report
    }
}
