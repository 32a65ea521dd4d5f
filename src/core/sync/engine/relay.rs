//! Relays: passes reports on to members that have no link to their origin.
//!
//! Each peer gets the reports that it is not known to have, in batches. A report is left out if its
//! origin, or the node that sent it here, has a link to the peer and so sends it. In a cluster in
//! which all nodes have links to each other, nothing is relayed. A metered link collects reports for
//! a minute, unless they are urgent.

use std::collections::BTreeMap;

use grapevine_crdt::ReplicaId;

use super::{
    EngineConfig, Now, View,
    core::{Engine, Step},
    reports::StoredReport,
};
use crate::{Message, Report};

/// Maximum number of reports in a message.
pub(super) const MAX_BATCH: usize = 64;

/// No batch is sent for this long after a link was congested, in milliseconds. Newer reports replace
/// the waiting ones meanwhile.
const CONGESTED_FOR_MS: u64 = 250;

/// How soon a metered link has to carry a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    /// Only garbage collection and the status need it.
    Routine,
    /// It shows that a node came or went, or that there are writes to pull.
    Prompt,
    /// A caller waits for it.
    Polled,
}

impl Urgency {
    /// Returns the least time between two batches, in milliseconds.
    const fn pause_ms(self, config: &EngineConfig) -> u64 {
        match self {
            Self::Routine => config.metered_period_ms,
            Self::Prompt => config.report_period_ms.saturating_mul(2),
            Self::Polled => config.report_period_ms / 4,
        }
    }
}

/// The reports that a connected peer has.
#[derive(Debug, Default)]
pub(super) struct RelayState {
    /// For each origin, the highest serial that the peer has sent or was sent.
    known: BTreeMap<ReplicaId, u64>,
    /// Set if the peer may lack a report.
    pub(super) due: Option<Urgency>,
    /// The time of the last batch.
    sent_ms: Option<u64>,
    connected_ms: u64,
    congested_until_ms: u64,
}

impl RelayState {
    /// Returns the state of a peer that has to get all reports.
    pub(super) fn new(now: Now) -> Self {
        Self {
            connected_ms: now.monotonic_ms,
            due: Some(Urgency::Prompt),
            ..Self::default()
        }
    }

    pub(super) const fn record_congestion(&mut self, now: Now) {
        self.congested_until_ms = now.monotonic_ms + CONGESTED_FOR_MS;
    }

    pub(super) fn record_known(&mut self, report: &Report) {
        let known = self.known.entry(report.origin).or_default();
        *known = report.serial.max(*known);
    }

    pub(super) fn retain(&mut self, retains: impl Fn(ReplicaId) -> bool) {
        self.known.retain(|origin, _| retains(*origin));
    }

    /// Returns true if the peer has the report of `origin` with this serial, or a newer one.
    pub(super) fn has(&self, origin: ReplicaId, serial: u64) -> bool {
        self.known.get(&origin) >= Some(&serial)
    }
}

impl Engine {
    /// Records that a stored report or a link has changed.
    pub(super) fn schedule_relay(&mut self, urgency: Urgency) {
        for peer in self.peers.iter_up() {
            peer.relay.due = peer.relay.due.max(Some(urgency));
        }
    }

    /// Returns true if other nodes need the reports of `origin`.
    pub(super) fn is_relayed(&self, view: &dyn View, origin: ReplicaId) -> bool {
        Some(origin) == view.replica()
            || self.gc.is_member(origin)
            || self.topology.is_reachable(origin)
    }

    /// Sends the batches that are due.
    pub(super) fn relay_reports(&mut self, step: &mut Step<'_>) {
        let now_ms = step.now.monotonic_ms;
        self.update_topology(step);
        let is_polled = self.is_polled();
        for replica in self.peers.all_up() {
            let Some(peer) = self.peers.up(replica) else {
                continue;
            };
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
                        self.needs_report(replica, &relay, origin)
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
            && !sends(*origin)
            && !has_sent
            && !(stored.from).is_some_and(|from| self.peers.is_up(from) && sends(from))
    }
}
