//! Relays: passes reports on to members that have no link to their origin.
//!
//! Each peer gets the reports that it is not known to have, in batches. A report is left out if its
//! origin, or the node that sent it here, has a link to the peer and so sends it. In a cluster in
//! which all nodes have links to each other, nothing is relayed. A metered link collects reports
//! for a minute, unless they are urgent. Nothing is relayed to a leaf (`leaves`).

use grapevine_crdt::raw::ReplicaId;

use super::{relay_state::Urgency, stored::StoredReport};
use crate::{
    Message, Report, ReportKind,
    engine::{
        View, cluster_state::ClusterState, peers::violation::Violation,
        shards::announcements::Announcements, step::Step,
    },
};

/// Maximum number of reports in a message.
pub(crate) const MAX_BATCH: usize = 64;

/// Sends the batches that are due.
pub(super) fn send_batches(
    step: &mut Step<'_>,
    cluster: &mut ClusterState,
    announcements: &Announcements,
) {
    let now_ms = step.now.monotonic_ms;
    cluster.reports.update_topology(step, &mut cluster.peers);
    let is_polled = cluster.reports.is_polled();
    for replica in cluster.peers.all_up() {
        let Some(peer) = cluster.peers.up(replica) else {
            continue;
        };
        if peer.is_leaf && cluster.shards.layout().is_none() {
            continue;
        }
        let is_paused = |urgency: &mut Urgency| {
            let pause_ms = urgency.pause_ms(&cluster.config);
            let sent_ms = peer.relay.sent_ms.filter(|_| peer.has_metered_link);
            now_ms < peer.relay.congested_until_ms
                || sent_ms.is_some_and(|sent_ms| now_ms < sent_ms.saturating_add(pause_ms))
        };
        if peer.relay.due.take_if(|due| !is_paused(due)).is_none() {
            continue;
        }
        // A new peer is probably connecting to all members, which send their reports themselves.
        let settles_ms = peer.relay.connected_ms + cluster.config.report_period_ms;
        let is_new = now_ms < settles_ms && !peer.has_metered_link && !is_polled;
        let mut relay = std::mem::take(&mut peer.relay);
        relay.due = is_new.then_some(Urgency::Routine);
        let stored = cluster.reports.iter();
        let needed = stored.filter(|stored| {
            let Report { origin, serial, .. } = stored.report;
            !relay.has(origin, serial)
                && if Some(origin) == step.view.replica() {
                    cluster.shards.layout().is_none()
                        || announcements.is_in_audience(cluster, replica, &relay, origin)
                } else {
                    !is_new && must_relay(cluster, step.view, stored, replica)
                }
        });
        let needed: Vec<&Report> = needed.map(|stored| &stored.report).collect();
        for batch in needed.chunks(MAX_BATCH) {
            for report in batch {
                relay.record_known(report);
            }
            relay.sent_ms = Some(now_ms);
            let batch = batch.iter().copied().cloned().collect();
            step.send(replica, Message::Reports(batch));
        }
        if let Some(peer) = cluster.peers.up(replica) {
            peer.relay = relay;
        }
    }
}

/// Returns true if `peer` needs the report of another node, and no other node is responsible.
fn must_relay(
    cluster: &ClusterState,
    view: &dyn View,
    stored: &StoredReport,
    peer: ReplicaId,
) -> bool {
    let Report { origin, links, .. } = &stored.report;
    let sends = |node| node == peer || cluster.reports.topology().are_linked(node, peer);
    // A node that has stopped sent its last report to its peers itself.
    let has_sent = !cluster.reports.topology().is_reachable(*origin) && links.contains(&peer);
    cluster.reports.is_relayed(&cluster.members, view, *origin)
        && stored.report.kind != ReportKind::ForLeaf
        && !sends(*origin)
        && !has_sent
        && !(stored.from).is_some_and(|from| cluster.peers.is_up(from) && sends(from))
}

/// Checks a batch that a peer has sent.
pub(crate) fn check_batch(
    cluster: &ClusterState,
    sender: ReplicaId,
    reports: &[Report],
) -> Result<(), Violation> {
    let is_sorted = reports.is_sorted_by(|one, next| one.origin < next.origin);
    // A leaf may return the report of its hub.
    let is_valid = |report: &Report| {
        report.is_valid()
            && (report.kind != ReportKind::ForLeaf
                || cluster.reports.is_leaf(&cluster.peers, sender))
    };
    if reports.len() > MAX_BATCH || !is_sorted || !reports.iter().all(is_valid) {
        return Err(Violation::Report);
    }
    Ok(())
}
