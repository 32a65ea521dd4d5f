//! The reports of a node with a layout: who gets them, and how often.
//!
//! A new layout is announced at once, before any request under it. Other changes of the status or
//! of the member list go to all peers soon. A report that only shows new writes to user data goes
//! only to the other replicas of our partitions. The more nodes send and receive reports of writes,
//! the longer is the pause between them. So their cost in the whole cluster does not grow with it.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet};

use crate::{
    Message, Report, ShardReport,
    engine::{
        Engine, View,
        state::relay::{RelayState, Urgency},
        step::Step,
        view::root_digest,
    },
};

/// The number of reports of writes that all nodes together send in one report period.
const REPORTS_PER_PERIOD: u64 = 25;

/// The longest pause between two reports of writes, in report periods.
const MAX_PAUSE_PERIODS: u64 = 30;

/// The same two limits for reports of moved partitions. Without them, the first rebalance of 30
/// nodes could cause 8,700 reports in a second.
const STATUS_REPORTS_PER_PERIOD: u64 = 200;
const MAX_STATUS_PAUSE_PERIODS: u64 = 5;

impl Engine {
    /// Sends a new report to `peers` now. The others get it with the next batch.
    pub(in crate::engine) fn announce(&mut self, step: &mut Step<'_>, peers: &[ReplicaId]) {
        if self.shards.layout.is_none() || peers.is_empty() {
            return;
        }
        self.issue_report(step, Urgency::Prompt);
        let ours = step.view.replica().and_then(|us| self.reports.get(us));
        let Some(report) = ours else {
            return;
        };
        for replica in peers {
            if let Some(peer) = self.peers.up(*replica) {
                peer.relay.record_known(report);
                step.send(*replica, Message::Reports(vec![report.clone()]));
            }
        }
    }

    /// Returns true if a peer needs our newest report.
    pub(in crate::engine) fn needs_report(
        &self,
        peer: ReplicaId,
        relay: &RelayState,
        us: ReplicaId,
    ) -> bool {
        !relay.has(us, self.reports.broadcast.serial) || self.scope(peer) != PartitionSet::SYSTEM
    }

    /// Returns true if all peers have to hear of writes since we reported `shards`. The last report to
    /// all of them is `age_ms` old.
    pub(in crate::engine) fn has_writes_for_all(
        &self,
        view: &dyn View,
        shards: &ShardReport,
        age_ms: u64,
    ) -> bool {
        let member_list = PartitionId::member_list();
        let reported = (member_list, view.summary(member_list).into());
        !shards.summaries().any(|summary| summary == reported)
            || (root_digest(view, PartitionSet::SYSTEM) != self.reports.broadcast.system
                && age_ms >= self.pause_ms(self.peers.all_up().len()))
    }

    /// Reports new writes to the other replicas of our partitions, if that is due.
    pub(in crate::engine) fn report_to_replicas(&mut self, step: &Step<'_>) {
        let broadcast = self.reports.broadcast;
        let age_ms = step.now.monotonic_ms.saturating_sub(broadcast.reported_ms);
        if age_ms < self.config.report_period_ms {
            return;
        }
        let mut replicas = self.peers.all_up();
        replicas.retain(|peer| self.scope(*peer) != PartitionSet::SYSTEM);
        if replicas.is_empty() || age_ms < self.pause_ms(replicas.len()) {
            return;
        }
        let ours = step.view.replica().and_then(|us| self.reports.get(us));
        // This report must not hide news that all peers have to get.
        let is_due = |last: &Report| !self.has_news(step, last) && last.root != step.view.root();
        if ours.is_some_and(is_due) {
            self.make_report(step, Urgency::Routine);
            self.reports.broadcast.reported_ms = step.now.monotonic_ms;
        }
    }

    /// Returns the least time between two reports of changed partitions.
    pub(in crate::engine) fn status_pause_ms(&self) -> u64 {
        let peers = self.peers.all_up().len() as u64;
        let period_ms = self.config.report_period_ms;
        let pause_ms = period_ms.saturating_mul((peers + 1) * peers) / STATUS_REPORTS_PER_PERIOD;
        let max_ms = period_ms.saturating_mul(MAX_STATUS_PAUSE_PERIODS);
        pause_ms.clamp(period_ms / 10, max_ms)
    }

    /// Returns the least time between two reports of writes to this many peers.
    fn pause_ms(&self, receivers: usize) -> u64 {
        let reports = (self.peers.all_up().len() + 1).saturating_mul(receivers) as u64;
        let period_ms = self.config.report_period_ms;
        let pause_ms = period_ms.saturating_mul(reports) / REPORTS_PER_PERIOD;
        pause_ms.clamp(period_ms, period_ms.saturating_mul(MAX_PAUSE_PERIODS))
    }
}
