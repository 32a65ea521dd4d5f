//! Decides which peers get the reports of a node with a layout, and how often.
//!
//! If each of 30 nodes reported its writes to all others every second, that would be 870 messages a
//! second. Most would be useless, because a peer can only compare the partitions that it has too.
//! So there are two audiences:
//!
//! - A *broadcast* goes to all peers. It is needed when this node gains or drops a partition, and
//!   after writes to the partitions of the system, which every node has.
//! - A *replica report* goes only to the peers that share user data with this node. It is enough
//!   after writes to user data.
//!
//! The cluster also has a budget of reports, and each node pauses for long enough to stay within
//! it. For example, 10 nodes that each report to 5 peers send 50 reports in a round. The budget for
//! writes is 25 in a report period, so each node reports once in two periods.
//!
//! A new layout and a changed member list do not wait for the budget. This file only decides;
//! `reports::reporter` makes the reports.

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::{PartitionId, PartitionSet, Root};

use crate::{
    ShardReport,
    engine::{
        Now, View, cluster_state::ClusterState, reports::relay_state::RelayState, step::Step,
        transfer::scope, view::root_digest,
    },
};

/// The budget of the whole cluster for reports of new writes.
const WRITE_REPORTS_PER_PERIOD: u64 = 25;

/// Maximum pause between two such reports, in report periods, even if that exceeds the budget.
const MAX_WRITE_PAUSE_PERIODS: u64 = 30;

/// The budget for reports of gained or dropped partitions. It is larger, because moves wait for
/// these reports. Without it, the first rebalance of 30 nodes could cause 8,700 reports in a
/// second.
const STATUS_REPORTS_PER_PERIOD: u64 = 200;

/// Maximum pause between two such reports, in report periods.
const MAX_STATUS_PAUSE_PERIODS: u64 = 5;

/// The last reports of this node to the two audiences.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// The serial of the last broadcast.
    broadcast_serial: u64,
    /// The root digest over the partitions of the system at the last broadcast.
    system_root: Root,
    /// The time of the last broadcast or replica report.
    reported_ms: u64,
}

impl Announcements {
    pub(crate) fn record_broadcast(&mut self, step: &Step<'_>, serial: u64) {
        self.broadcast_serial = serial;
        self.system_root = root_digest(step.view, PartitionSet::SYSTEM);
        self.reported_ms = step.now.monotonic_ms;
    }

    pub(crate) const fn record_replica_report(&mut self, now: Now) {
        self.reported_ms = now.monotonic_ms;
    }

    /// Returns true if writes to the partitions of the system need a broadcast now. `last` is from
    /// our last report, and the last broadcast is `age_ms` old.
    pub(crate) fn needs_broadcast(
        &self,
        cluster: &ClusterState,
        view: &dyn View,
        last: &ShardReport,
        age_ms: u64,
    ) -> bool {
        let member_list = PartitionId::member_list();
        let current = (member_list, view.summary(member_list).into());
        let has_new_member_list = !last.summaries().any(|summary| summary == current);
        let has_system_writes = root_digest(view, PartitionSet::SYSTEM) != self.system_root;
        has_new_member_list
            || (has_system_writes
                && age_ms >= write_pause_ms(cluster, cluster.peers.all_up().len()))
    }

    /// Returns true if some peers share user data with this node, and the pause after our last
    /// report is over.
    pub(crate) fn may_report_to_replicas(&self, cluster: &ClusterState, now: Now) -> bool {
        let age_ms = now.monotonic_ms.saturating_sub(self.reported_ms);
        // No pause is shorter, so most ticks need not count the peers.
        if age_ms < cluster.config.report_period_ms {
            return false;
        }
        let peers = cluster.peers.all_up().into_iter();
        let receivers = peers
            .filter(|peer| shares_user_data(cluster, *peer))
            .count();
        receivers > 0 && age_ms >= write_pause_ms(cluster, receivers)
    }

    /// Returns true if a peer needs our newest report. A peer that shares no user data with this
    /// node needs it only if it has missed the last broadcast.
    pub(crate) fn is_in_audience(
        &self,
        cluster: &ClusterState,
        peer: ReplicaId,
        relay: &RelayState,
        us: ReplicaId,
    ) -> bool {
        !relay.has(us, self.broadcast_serial) || shares_user_data(cluster, peer)
    }
}

fn shares_user_data(cluster: &ClusterState, peer: ReplicaId) -> bool {
    scope::partitions(cluster, peer) != PartitionSet::SYSTEM
}

/// Returns the minimum time between two reports that say which partitions this node has.
pub(crate) fn status_pause_ms(cluster: &ClusterState) -> u64 {
    let period_ms = cluster.config.report_period_ms;
    let receivers = cluster.peers.all_up().len();
    pause_for_budget_ms(cluster, receivers, STATUS_REPORTS_PER_PERIOD).clamp(
        period_ms / 10,
        period_ms.saturating_mul(MAX_STATUS_PAUSE_PERIODS),
    )
}

/// Returns the minimum time between two reports of new writes.
fn write_pause_ms(cluster: &ClusterState, receivers: usize) -> u64 {
    let period_ms = cluster.config.report_period_ms;
    pause_for_budget_ms(cluster, receivers, WRITE_REPORTS_PER_PERIOD)
        .clamp(period_ms, period_ms.saturating_mul(MAX_WRITE_PAUSE_PERIODS))
}

/// Returns the pause with which the whole cluster sends `budget` reports in a report period, if
/// each node reports to `receivers` peers.
fn pause_for_budget_ms(cluster: &ClusterState, receivers: usize, budget: u64) -> u64 {
    let nodes = cluster.peers.all_up().len() + 1;
    let reports_per_round = nodes.saturating_mul(receivers) as u64;
    cluster
        .config
        .report_period_ms
        .saturating_mul(reports_per_round)
        / budget
}
