//! The stored reports, and when the next one of this node is due.

use std::{collections::BTreeMap, sync::Arc};

use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Root;

use super::{history::History, progress::Progress, relay::Urgency};
use crate::{
    Report,
    engine::{KnownVector, Now, Snapshot},
};

/// The newest report of an incarnation.
#[derive(Debug)]
pub(crate) struct StoredReport {
    pub(crate) report: Report,
    /// Its vector of each partition; `None` until it can be decoded.
    pub(crate) vectors: Option<Arc<[KnownVector]>>,
    /// The peer that sent it. `None` for our own, and for one from a bundle.
    pub(crate) from: Option<ReplicaId>,
    /// True if the origin has connected since. Its machine may have gone back to a snapshot, so the
    /// report may show more than it has.
    pub(crate) is_outdated: bool,
    pub(crate) received_ms: u64,
    /// True if the report is short, and this node is known to have all its writes.
    pub(crate) is_covered: bool,
}

impl StoredReport {
    /// Decodes a short report if that is still needed, and compares it with our `current` vectors.
    pub(crate) fn decode_short(&mut self, history: &History, current: &Snapshot) {
        if self.vectors.is_none() {
            self.vectors = history
                .decode(&self.report, current)
                .map(|decoded| decoded.vectors);
        }
        self.is_covered =
            self.vectors.is_some() && self.report.difference().backlog(current).incoming == 0;
    }

    /// Returns the vectors if they can be trusted.
    pub(crate) fn current_vectors(&self) -> Option<&[KnownVector]> {
        self.vectors.as_deref().filter(|_| !self.is_outdated)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// By origin. Our own newest report is among them.
    pub(crate) stored: BTreeMap<ReplicaId, StoredReport>,
    /// How the backlog of each of the other origins develops.
    pub(crate) progress: BTreeMap<ReplicaId, Progress>,
    /// The serial of our newest report.
    pub(crate) serial: u64,
    /// The time of the newest report that all peers get.
    pub(crate) issued_ms: u64,
    pub(crate) broadcast: Broadcast,
    /// Set if our next report must be made at once, and how soon metered peers need it.
    pub(crate) due: Option<Urgency>,
    /// True if this node has stored writes since its last report that it cannot push.
    pub(crate) has_pulled: bool,
    /// Counts the operations that stored such writes.
    pub(crate) pulled: u64,
    pub(crate) history: History,
    /// Our open poll, and when it ends.
    pub(crate) poll: Option<(u64, u64)>,
    pub(crate) links_changed: bool,
    /// The number of reachable hubs that have no link to this node.
    pub(crate) relayed_hubs: usize,
    /// The time of the next round of housekeeping.
    pub(crate) maintenance_ms: u64,
}

impl Reports {
    /// Returns the newest report of an incarnation.
    pub(crate) fn get(&self, origin: ReplicaId) -> Option<&Report> {
        self.stored.get(&origin).map(|stored| &stored.report)
    }

    pub(crate) fn next_serial(&self, now: Now) -> u64 {
        self.serial.saturating_add(1).max(now.unix_ms)
    }

    /// Makes this node report at the next tick.
    pub(crate) fn request(&mut self, urgency: Urgency) {
        self.due = self.due.max(Some(urgency));
    }

    /// Records that this node has stored writes that its peers have to pull.
    pub(crate) const fn record_pulled(&mut self) {
        self.has_pulled = true;
        self.pulled += 1;
    }
}

/// The newest report of this node that all peers get.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Broadcast {
    pub(crate) serial: u64,
    /// The root digest over the partitions of the system.
    pub(crate) system: Root,
    /// The time of the newest report, whoever got it.
    pub(crate) reported_ms: u64,
}
