//! The newest [`Report`] of each member, and when this node makes its own.
//!
//! Reports tell the nodes what each other has, so that nodes that agree need not ask. They show
//! what to pull (`reconcile`), what every member has (`gc`), and who is alive (`topology`). `relay`
//! passes them on.
//!
//! A node reports at once when its links change, and after a pause when its data changes. It
//! repeats its report rarely, in case one was lost. A *poll* asks all members for a new report.
//!
//! Invariants: a report is stored as its origin made it. At most [`MAX_REPORTS`] are stored.

use std::{collections::BTreeSet, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::PartitionSet;

use super::{
    KnownVector, View,
    core::Engine,
    relay::MAX_BATCH,
    state::{
        relay::Urgency,
        reports::{Broadcast, StoredReport},
    },
    step::Step,
    topology::Topology,
    view::root_digest,
    violation::Violation,
};
use crate::{MAX_REPORTED, Message, Report};

/// Maximum number of stored reports.
const MAX_REPORTS: usize = 2 * MAX_REPORTED;

/// The report of a node that is neither a member nor reachable is dropped after this time, in
/// milliseconds. Until then, its entry in the member list may still be on its way.
const STRANGER_DROPPED_AFTER_MS: u64 = 60_000;

/// A node with many peers reports less often: for each peer, this share of the report period.
const PEERS_PER_PERIOD: u64 = 5;

/// The least time between two reports while a poll is open, in milliseconds.
const POLLED_PERIOD_MS: u64 = 100;

/// A poll that is not renewed ends after this time, in milliseconds.
pub const POLL_ENDS_AFTER_MS: u64 = 1_000;

impl Engine {
    /// Returns all stored reports, and a new one of this node, for a bundle.
    pub fn export_reports(&mut self, now: super::Now, view: &dyn View) -> Vec<Report> {
        let commands = &mut Vec::new();
        self.issue_report(
            &Step {
                now,
                view,
                commands,
            },
            Urgency::Routine,
        );
        if let Some(ours) = view
            .replica()
            .and_then(|us| self.reports.stored.get_mut(&us))
        {
            ours.report.exported = true;
        }
        let stored = self.reports.stored.values();
        let relayed = stored.filter(|stored| self.is_relayed(view, stored.report.origin));
        relayed.map(|stored| stored.report.clone()).collect()
    }

    /// Handles the reports of a peer.
    pub(super) fn receive_reports(
        &mut self,
        step: &mut Step<'_>,
        sender: ReplicaId,
        reports: Vec<Report>,
    ) -> Result<(), Violation> {
        let is_sorted = reports.is_sorted_by(|one, next| one.origin < next.origin);
        if reports.len() > MAX_BATCH || !is_sorted || !reports.iter().all(Report::is_valid) {
            return Err(Violation::Report);
        }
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
        // A caller waits, so these do not wait for the next tick.
        if is_polled || (self.is_polled() && !self.topology.is_full_mesh()) {
            self.relay_reports(step);
        }
        Ok(())
    }

    /// Handles the reports of a bundle.
    pub(super) fn import_reports(&mut self, step: &mut Step<'_>, reports: Vec<Report>) {
        for report in reports.into_iter().filter(Report::is_valid) {
            self.store_report(step, None, report);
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
            if new.serial > self.reports.serial {
                self.reports.serial = new.serial;
                self.reports.request(Urgency::Prompt);
            }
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
        let mut vectors = new.decode(step.view, &[]);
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
        let stored = StoredReport {
            report: new,
            vectors: vectors.map(Arc::from),
            from,
            is_outdated: false,
            received_ms: step.now.monotonic_ms,
        };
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
    pub(super) fn poll(&mut self, step: &mut Step<'_>, number: u64) {
        let ends_ms = step.now.monotonic_ms.saturating_add(POLL_ENDS_AFTER_MS);
        let before = self.reports.poll.replace((number, ends_ms));
        if before.is_none_or(|(before, _)| before != number) {
            self.update_topology(step);
            self.issue_report(step, Urgency::Polled);
            self.relay_reports(step);
        }
    }

    /// Returns true if a caller at a reachable node waits for reports.
    pub(super) fn is_polled(&self) -> bool {
        self.reports.poll.is_some() || self.open_polls().next().is_some()
    }

    fn open_polls(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        let stored = self.reports.stored.iter();
        let polls = stored.filter_map(|(origin, stored)| Some((*origin, stored.report.poll?)));
        polls.filter(|(origin, _)| self.topology.is_reachable(*origin))
    }

    /// Returns true if the report of a peer says that it is catching up.
    pub(super) fn is_catching_up(&self, peer: ReplicaId) -> bool {
        self.reports
            .get(peer)
            .is_some_and(|report| report.catching_up)
    }

    /// Handles a change of our own links.
    pub(super) fn links_changed(&mut self, step: &Step<'_>) {
        self.reports.links_changed = true;
        self.reports.request(Urgency::Prompt);
        self.update_topology(step);
    }

    pub(super) fn update_topology(&mut self, step: &Step<'_>) {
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
        self.schedule_relay(Urgency::Prompt);
    }

    /// Makes our report when it is due, and sends what the peers lack.
    pub(super) fn report(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        self.update_topology(step);
        if self.reports.poll.take_if(|poll| now_ms >= poll.1).is_some() {
            self.reports.request(Urgency::Polled);
        }
        if let Some(urgency) = self.reports.due.or_else(|| self.routine_report(step)) {
            self.issue_report(step, urgency);
        } else if self.shards.layout.is_some() {
            self.report_to_replicas(step);
        }
        self.relay_reports(step);
        if now_ms >= self.reports.maintenance_ms {
            self.reports.maintenance_ms = now_ms + self.crowded_period_ms();
            self.maintain_reports(step);
            self.measure_progress(step, self.crowded_period_ms());
        }
    }

    /// Returns the report period, or with many peers a longer time. Work for each peer that has this
    /// period costs the same in a cluster of any size.
    pub(super) fn crowded_period_ms(&self) -> u64 {
        let peers = (self.peers.all_up().len() as u64).max(PEERS_PER_PERIOD);
        self.config.report_period_ms.saturating_mul(peers) / PEERS_PER_PERIOD
    }

    /// Returns the urgency of a report that is due because time has passed.
    fn routine_report(&self, step: &Step<'_>) -> Option<Urgency> {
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
    pub(super) fn has_news(&self, step: &Step<'_>, last: &Report) -> bool {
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
            || (self.gc.members().take(MAX_REPORTED))
                .any(|member| last.cut.entries(member).is_none())
    }

    /// Returns true if our partitions have changed since the report `last`.
    fn has_new_status(&self, last: &Report) -> bool {
        last.shards.as_ref().map(|shards| shards.status) != self.shards.status()
    }

    /// Makes a new report for all peers.
    pub(super) fn issue_report(&mut self, step: &Step<'_>, urgency: Urgency) {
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

    pub(super) fn make_report(&mut self, step: &Step<'_>, urgency: Urgency) {
        let Some(us) = step.view.replica() else {
            return;
        };
        let mut links = self.peers.all_up();
        links.truncate(MAX_REPORTED);
        let members = self.gc.members().chain(self.topology.reachable());
        let members: BTreeSet<ReplicaId> = members.chain([us]).collect();
        let serial = self.reports.serial.saturating_add(1).max(step.now.unix_ms);
        let mut report = Report::new((us, self.config.store), serial, step.view, &members);
        if let Some(shards) = &mut report.shards {
            shards.status.releasing = self.shards.releasing.intersection(shards.status.present);
        }
        report.settled = self.is_settled(step.view);
        report.catching_up = self.is_fetching() && !report.cut.open().is_empty();
        report.links = links;
        report.poll = self.reports.poll.map(|(number, _)| number);
        report.polls_seen = self.open_polls().take(MAX_REPORTED).collect();
        let stored = StoredReport {
            report,
            vectors: None,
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

    /// Decodes the reports that could not be decoded before, and drops those of strangers.
    pub(super) fn maintain_reports(&mut self, step: &Step<'_>) {
        let mut stored = std::mem::take(&mut self.reports.stored);
        stored.retain(|origin, stored| {
            let age_ms = step.now.monotonic_ms.saturating_sub(stored.received_ms);
            age_ms < STRANGER_DROPPED_AFTER_MS || self.is_relayed(step.view, *origin)
        });
        for (origin, stored) in &mut stored {
            if stored.vectors.is_none() && Some(*origin) != step.view.replica() {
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
