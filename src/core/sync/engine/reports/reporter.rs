//! The report of this node: when a change needs a new one, and what it contains.
//!
//! A node reports at once when its links change, and after a pause when its data changes. It
//! repeats its report rarely, in case one was lost.

use std::collections::BTreeSet;

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::LeafScope;

use super::{peer_status, relay, relay_state::Urgency};
use crate::{
    MAX_REPORTED, Message, Report, ReportKind,
    engine::{
        Now, Snapshot, View,
        cluster_state::ClusterState,
        shards::announcements::{self, Announcements},
        step::Step,
        transfer::transfers::Transfers,
    },
};

/// The least time between two reports while a poll is open, in milliseconds.
const POLLED_PERIOD_MS: u64 = 100;

/// A node with many peers reports less often: for each peer, this share of the report period.
const PEERS_PER_PERIOD: u64 = 5;

/// So many leaves count as one such peer. They only make the report longer.
const LEAVES_PER_PEER: usize = 10;

/// For so many hubs without a link to it, a node pauses for half of the report period.
const HUBS_PER_PAUSE_STEP: usize = 10;

/// Each leaf adds this to the least time between two reports on changes, in milliseconds. So a hub
/// handles about 200 reports a second at most, even while a caller waits.
const PAUSE_PER_LEAF_MS: u64 = 5;

/// Makes the reports of this node.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    /// The serial of our newest report.
    serial: u64,
    /// The time of the newest report that all peers get.
    issued_ms: u64,
    /// Set if our next report must be made at once, and how soon metered links must carry it.
    due: Option<Urgency>,
    /// True if this node has stored writes since its last report that it cannot push.
    has_pulled: bool,
    /// Counts the operations that stored such writes.
    pulled: u64,
    /// The time of the next round of housekeeping.
    maintenance_ms: u64,
    announcements: Announcements,
}

impl Reporter {
    /// Continues after the report with this serial.
    pub(crate) fn new(serial: u64) -> Self {
        Self {
            serial,
            ..Self::default()
        }
    }

    pub(crate) const fn serial(&self) -> u64 {
        self.serial
    }

    pub(crate) const fn pulled(&self) -> u64 {
        self.pulled
    }

    fn next_serial(&self, now: Now) -> u64 {
        self.serial.saturating_add(1).max(now.unix_ms)
    }

    /// Makes this node report at the next tick.
    fn request(&mut self, urgency: Urgency) {
        self.due = self.due.max(Some(urgency));
    }

    /// Records that this node has stored writes that its peers have to pull.
    pub(crate) const fn record_pulled(&mut self) {
        self.has_pulled = true;
        self.pulled += 1;
    }

    /// Makes our report when it is due, and sends what the peers lack.
    pub(crate) fn tick(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
    ) {
        let now_ms = step.now.monotonic_ms;
        cluster.reports.update_topology(step, &mut cluster.peers);
        if cluster.reports.expire_poll(now_ms) {
            self.request(Urgency::Polled);
        }
        if cluster.shards.layout().is_none() {
            cluster
                .reports
                .record_history(step, cluster.config.report_period_ms);
        }
        // The report of a hub with many leaves is long, and their links change often.
        let pause_ms = fleet_pause_ms(cluster).max(flood_pause_ms(cluster));
        let is_paused = now_ms < self.issued_ms + pause_ms;
        let requested = self.due.filter(|_| !is_paused || cluster.config.is_leaf);
        let routine = || {
            let urgency = self.routine_report(step, cluster, transfers);
            if is_paused { None } else { urgency }
        };
        if let Some(urgency) = requested.or_else(routine) {
            self.broadcast(step, cluster, transfers, urgency);
        } else if cluster.shards.layout().is_some() {
            self.report_to_replicas(step, cluster, transfers);
        }
        relay::send_batches(step, cluster, &self.announcements);
    }

    /// Cleans up the stored reports and measures the backlogs, if that is due.
    pub(crate) fn maintain(&mut self, step: &Step<'_>, cluster: &mut ClusterState) {
        let now_ms = step.now.monotonic_ms;
        if now_ms < self.maintenance_ms {
            return;
        }
        let period_ms = crowded_period_ms(cluster);
        self.maintenance_ms = now_ms + period_ms;
        cluster.reports.maintain(
            step,
            &mut cluster.peers,
            &cluster.members,
            &cluster.projections,
        );
        let backlog = |member| Some((member, peer_status::backlog(cluster, step.view, member)?));
        let backlogs = cluster
            .reports
            .topology()
            .reachable()
            .filter_map(backlog)
            .collect();
        cluster.reports.measure_progress(
            step,
            &mut cluster.peers,
            &cluster.projections,
            backlogs,
            period_ms,
        );
    }

    /// Handles a change of our own links.
    pub(crate) fn on_links_changed(&mut self, step: &Step<'_>, cluster: &mut ClusterState) {
        cluster.reports.invalidate_topology();
        self.request(Urgency::Prompt);
        cluster.reports.update_topology(step, &mut cluster.peers);
    }

    /// Handles a report of this node that comes back. If it is newer than ours, this machine went
    /// back to a snapshot, and the next report must replace it.
    pub(crate) fn on_own_report(&mut self, cluster: &ClusterState, report: &Report) {
        let ours = cluster.reports.get(report.origin);
        if ours.is_none_or(|ours| report.serial > ours.serial) {
            self.serial = self.serial.max(report.serial);
            self.request(Urgency::Prompt);
        }
    }

    /// Begins the poll with this number, or renews it.
    pub(crate) fn poll(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        number: u64,
    ) {
        if cluster.reports.renew_poll(step.now, number) {
            cluster.reports.update_topology(step, &mut cluster.peers);
            self.broadcast(step, cluster, transfers, Urgency::Polled);
            relay::send_batches(step, cluster, &self.announcements);
        }
    }

    /// Reacts to received reports. `is_polled` is true if one of them begins a poll.
    pub(crate) fn answer_polls(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        is_polled: bool,
    ) {
        if is_polled {
            cluster.reports.update_topology(step, &mut cluster.peers);
            self.broadcast(step, cluster, transfers, Urgency::Polled);
        }
        // During a poll, a caller waits, so reports are relayed before the next tick. A large
        // cluster does not do that, because its hubs would send each report in a message of its
        // own.
        let is_small = flood_pause_ms(cluster) == 0;
        if is_polled
            || (is_small
                && cluster.reports.is_polled()
                && !cluster.reports.topology().is_full_mesh())
        {
            relay::send_batches(step, cluster, &self.announcements);
        }
    }

    /// With a layout, sends a new report to `peers` at once, because they serve no user data before
    /// they know our layout. The other peers get it with the next batch.
    pub(crate) fn announce(
        &mut self,
        step: &mut Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        peers: &[ReplicaId],
    ) {
        if cluster.shards.layout().is_none() || peers.is_empty() {
            return;
        }
        self.broadcast(step, cluster, transfers, Urgency::Prompt);
        let ours = step.view.replica().and_then(|us| cluster.reports.get(us));
        let Some(report) = ours else {
            return;
        };
        for replica in peers {
            if let Some(peer) = cluster.peers.up(*replica) {
                peer.relay.record_known(report);
                step.send(*replica, Message::Reports(vec![report.clone()]));
            }
        }
    }

    /// Reports new writes to the other replicas of our partitions, if that is due.
    fn report_to_replicas(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
    ) {
        if !self.announcements.may_report_to_replicas(cluster, step.now) {
            return;
        }
        let ours = step.view.replica().and_then(|us| cluster.reports.get(us));
        // News for all peers is found by a comparison with our last report. If this report included
        // such news, the other peers would never get it.
        let is_due = |last: &Report| {
            !self.has_news(step, cluster, transfers, last) && last.root != step.view.root()
        };
        if ours.is_some_and(is_due) {
            self.make_report(step, cluster, transfers, Urgency::Routine);
            self.announcements.record_replica_report(step.now);
        }
    }

    /// Returns the urgency of a report that is due because time has passed.
    fn routine_report(
        &self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
    ) -> Option<Urgency> {
        let us = step.view.replica()?;
        let Some(last) = cluster.reports.get(us) else {
            return Some(Urgency::Prompt);
        };
        let age_ms = step.now.monotonic_ms.saturating_sub(self.issued_ms);
        let period_ms = cluster.config.report_period_ms;
        let (urgency, pause_ms) = if cluster.reports.is_polled() {
            (Urgency::Polled, POLLED_PERIOD_MS.min(period_ms))
        } else if has_new_status(cluster, last) {
            (Urgency::Prompt, announcements::status_pause_ms(cluster))
        } else if self.has_pulled
            || last.lacks_copy != transfers.repairs.lacks_copy(cluster, step.view)
        {
            (Urgency::Prompt, period_ms)
        } else {
            (Urgency::Routine, crowded_period_ms(cluster))
        };
        let is_due = age_ms >= cluster.config.refresh_period_ms
            || (age_ms >= pause_ms && self.has_news(step, cluster, transfers, last));
        is_due.then_some(urgency)
    }

    /// Returns true if all peers have to hear of a change since our report `last`.
    fn has_news(
        &self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
        last: &Report,
    ) -> bool {
        let age_ms = step.now.monotonic_ms.saturating_sub(self.issued_ms);
        // With a layout, writes of users are reported only to the other replicas. During a poll,
        // all peers get them.
        let has_writes = match &last.shards {
            Some(shards) if !cluster.reports.is_polled() => self
                .announcements
                .needs_broadcast(cluster, step.view, shards, age_ms),
            Some(_) | None => last.root != cluster.link(step.view, last.origin).root(),
        };
        let has_unanswered_poll =
            || (cluster.reports.open_polls()).any(|poll| !last.polls_seen.contains(&poll));
        // A full report must name all members, so a new member needs a new report.
        let omits_member = || {
            let mut members = cluster.members.iter().take(MAX_REPORTED);
            !last.kind.is_of_leaf_link() && members.any(|member| last.cut.entries(member).is_none())
        };
        has_writes
            || has_new_status(cluster, last)
            || has_unanswered_poll()
            || last.lacks_copy != transfers.repairs.lacks_copy(cluster, step.view)
            || (last.catching_up && !transfers.is_fetching())
            || (!last.settled && cluster.members.is_settled(step))
            || omits_member()
    }

    /// Makes a new report for all peers.
    pub(crate) fn broadcast(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        urgency: Urgency,
    ) {
        if step.view.replica().is_some() {
            self.make_report(step, cluster, transfers, urgency);
            self.issued_ms = step.now.monotonic_ms;
            self.announcements.record_broadcast(step, self.serial);
        }
    }

    /// Makes the short report that a hub sends to its leaves.
    pub(super) fn issue_for_leaves(
        &mut self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
        us: ReplicaId,
        current: &Snapshot,
    ) -> Report {
        let report = self.short_report(step, cluster, transfers, us, current);
        self.serial = report.serial;
        report
    }

    /// Makes the report of a hub for one scoped leaf.
    pub(super) fn issue_for_scoped_leaf(
        &mut self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
        us: ReplicaId,
        leaf: ReplicaId,
    ) -> Report {
        let report = self.scoped_report(step, cluster, transfers, us, leaf);
        self.serial = report.serial;
        Report {
            links: vec![leaf],
            ..report
        }
    }

    /// Returns a report with the view of the scoped `leaf`, without links. The cluster is small in
    /// that view, so it can name all members.
    fn scoped_report(
        &self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
        us: ReplicaId,
        leaf: ReplicaId,
    ) -> Report {
        let link = cluster.link(step.view, leaf);
        let mut members = cluster
            .members
            .iter()
            .chain([us, leaf, LeafScope::MARK])
            .collect();
        link.retain_visible(&mut members, leaf);
        let serial = self.next_serial(step.now);
        let report = Report::new((us, cluster.config.store), serial, &link, &members);
        let kind = leaf_link_kind(cluster);
        with_status(step, cluster, transfers, Report { kind, ..report })
    }

    fn make_report(
        &mut self,
        step: &Step<'_>,
        cluster: &mut ClusterState,
        transfers: &Transfers,
        urgency: Urgency,
    ) {
        let Some(us) = step.view.replica() else {
            return;
        };
        let mut links = cluster.peers.all_up();
        let report = if cluster.config.is_scoped {
            let report = self.scoped_report(step, cluster, transfers, us, us);
            links.truncate(1);
            Report { links, ..report }
        } else if cluster.config.is_leaf && step.view.layout().is_none() {
            let current = Snapshot::from_view(step.view);
            let report = self.short_report(step, cluster, transfers, us, &current);
            match links.first() {
                Some(hub) => report.with_link(*hub, &current.vectors),
                None => report,
            }
        } else {
            let members: BTreeSet<ReplicaId> = cluster.nodes().chain([us]).collect();
            let serial = self.next_serial(step.now);
            let report = Report::new((us, cluster.config.store), serial, step.view, &members);
            links.truncate(MAX_REPORTED);
            with_status(step, cluster, transfers, Report { links, ..report })
        };
        self.serial = report.serial;
        cluster.reports.insert_own(step, report);
        self.has_pulled = false;
        let requested = self.due.take();
        cluster
            .peers
            .schedule_relay(requested.map_or(urgency, |requested| requested.max(urgency)));
    }

    /// Returns a short report of this node, without links.
    fn short_report(
        &self,
        step: &Step<'_>,
        cluster: &ClusterState,
        transfers: &Transfers,
        us: ReplicaId,
        current: &Snapshot,
    ) -> Report {
        let mut cut = cluster.reports.history().encode(step.view, current);
        cut.name_all(us, &current.vectors);
        let kind = leaf_link_kind(cluster);
        let ids = (us, cluster.config.store);
        let serial = self.next_serial(step.now);
        let report = Report::with_cut(ids, serial, step.view, kind, cut);
        with_status(step, cluster, transfers, report)
    }
}

const fn leaf_link_kind(cluster: &ClusterState) -> ReportKind {
    if cluster.config.is_leaf {
        ReportKind::FromLeaf
    } else {
        ReportKind::ForLeaf
    }
}

/// Adds the state of this node, other than its data and its links, to a new report.
fn with_status(
    step: &Step<'_>,
    cluster: &ClusterState,
    transfers: &Transfers,
    mut report: Report,
) -> Report {
    if let Some(shards) = &mut report.shards {
        shards.status.releasing = cluster
            .shards
            .releasing()
            .intersection(shards.status.present);
    }
    report.settled = cluster.members.is_settled(step);
    report.catching_up = transfers.is_fetching() && !report.cut.open().is_empty();
    if report.catching_up {
        // The hashes change with each page, so they would only cost bytes.
        report.unclaimed.clear();
    }
    report.lacks_copy = transfers.repairs.lacks_copy(cluster, step.view);
    report.poll = cluster.reports.own_poll();
    report.polls_seen = cluster.reports.open_polls().take(MAX_REPORTED).collect();
    report
}

/// Returns true if our partitions have changed since the report `last`.
fn has_new_status(cluster: &ClusterState, last: &Report) -> bool {
    last.shards.as_ref().map(|shards| shards.status) != cluster.shards.status()
}

/// Returns the least time between two reports that are relayed to many hubs. Each hub decodes
/// each report, and while hubs join, the links of all of them change.
const fn flood_pause_ms(cluster: &ClusterState) -> u64 {
    let steps = (cluster.reports.relayed_hubs() / HUBS_PER_PAUSE_STEP) as u64;
    cluster.config.report_period_ms.saturating_mul(steps) / 2
}

/// Returns the least time between two reports on changes; 0 in a cluster without leaves.
pub(super) fn fleet_pause_ms(cluster: &ClusterState) -> u64 {
    let leaves = if cluster.config.is_leaf {
        cluster.members.count()
    } else {
        let stored = cluster.reports.iter();
        stored
            .filter(|stored| stored.report.kind.is_of_leaf_link())
            .count()
    };
    PAUSE_PER_LEAF_MS * leaves as u64
}

/// Returns the report period, or with many peers a longer time. Work for each peer that has this
/// period costs the same in a cluster of any size.
fn crowded_period_ms(cluster: &ClusterState) -> u64 {
    let leaves = cluster.peers.leaves().count();
    let peers = cluster.peers.all_up().len() - leaves + leaves / LEAVES_PER_PEER;
    let peers = ((peers + cluster.reports.relayed_hubs()) as u64).max(PEERS_PER_PERIOD);
    cluster.config.report_period_ms.saturating_mul(peers) / PEERS_PER_PERIOD
}
