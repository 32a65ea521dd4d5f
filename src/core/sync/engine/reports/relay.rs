//! Relays: passes reports on to members that have no link to their origin.
//!
//! Each peer gets the reports that it is not known to have, in batches. A report is left out if its
//! origin, or the node that sent it here, has a link to the peer and so sends it. In a cluster in
//! which all nodes have links to each other, nothing is relayed. A metered link collects reports for
//! a minute, unless they are urgent. Nothing is relayed to a leaf (`leaves`).

use grapevine_crdt::raw::ReplicaId;

use crate::{
    Message, Report, ReportKind,
    engine::{
        Engine, View,
        state::{relay::Urgency, reports::StoredReport},
        step::Step,
    },
};

/// Maximum number of reports in a message.
pub(crate) const MAX_BATCH: usize = 64;

impl Engine {
    /// Records that a stored report or a link has changed.
    pub(crate) fn schedule_relay(&mut self, urgency: Urgency) {
        for peer in self.peers.iter_up() {
            peer.relay.due = peer.relay.due.max(Some(urgency));
        }
    }

    /// Returns true if other nodes need the reports of `origin`.
    pub(crate) fn is_relayed(&self, view: &dyn View, origin: ReplicaId) -> bool {
        Some(origin) == view.replica()
            || self.gc.is_member(origin)
            || self.topology.is_reachable(origin)
    }

    /// Sends the batches that are due.
    pub(crate) fn relay_reports(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        self.update_topology(step);
        let is_polled = self.is_polled();
        for replica in self.peers.all_up() {
            let Some(peer) = self.peers.up(replica) else {
                continue;
            };
            if peer.is_leaf && self.shards.layout.is_none() {
                continue;
            }
            let is_paused = |urgency: &mut Urgency| {
                let pause_ms = urgency.pause_ms(&self.config);
                let sent_ms = peer.relay.sent_ms.filter(|_| peer.is_metered);
                now_ms < peer.relay.congested_until_ms
                    || sent_ms.is_some_and(|sent_ms| now_ms < sent_ms.saturating_add(pause_ms))
            };
            if peer.relay.due.take_if(|due| !is_paused(due)).is_none() {
                continue;
            }
            // A new peer is probably connecting to all members, which send their reports themselves.
            let settles_ms = peer.relay.connected_ms + self.config.report_period_ms;
            let is_new = now_ms < settles_ms && !peer.is_metered && !is_polled;
            let mut relay = std::mem::take(&mut peer.relay);
            relay.due = is_new.then_some(Urgency::Routine);
            let stored = self.reports.stored.values();
            let needed = stored.filter(|stored| {
                let Report { origin, serial, .. } = stored.report;
                !relay.has(origin, serial)
                    && if Some(origin) == step.view.replica() {
                        self.shards.layout.is_none() || self.needs_report(replica, &relay, origin)
                    } else {
                        !is_new && self.must_relay(step.view, stored, replica)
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
            if let Some(peer) = self.peers.up(replica) {
                peer.relay = relay;
            }
        }
    }

    /// Returns true if `peer` needs the report of another node, and no other node is responsible.
    fn must_relay(&self, view: &dyn View, stored: &StoredReport, peer: ReplicaId) -> bool {
        let Report { origin, links, .. } = &stored.report;
        let sends = |node| node == peer || self.topology.are_linked(node, peer);
        // A node that has stopped sent its last report to its peers itself.
        let has_sent = !self.topology.is_reachable(*origin) && links.contains(&peer);
        self.is_relayed(view, *origin)
            && stored.report.kind != ReportKind::ForLeaf
            && !sends(*origin)
            && !has_sent
            && !(stored.from).is_some_and(|from| self.peers.is_up(from) && sends(from))
    }
}
