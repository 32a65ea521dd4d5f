//! Which reports a peer has, and how soon it needs the others.

use std::collections::BTreeMap;

use grapevine_crdt::raw::ReplicaId;

use crate::{
    Report,
    engine::{EngineConfig, Now},
};

/// No batch is sent for this long after a link was congested, in milliseconds. Newer reports
/// replace the waiting ones meanwhile.
const CONGESTED_FOR_MS: u64 = 250;

/// How soon a metered link has to carry a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Only garbage collection and the status need it.
    Routine,
    /// It shows that a node came or went, or that there are writes to pull.
    Prompt,
    /// A caller waits for it.
    Polled,
}

impl Urgency {
    /// Returns the least time between two batches, in milliseconds.
    pub(crate) const fn pause_ms(self, config: &EngineConfig) -> u64 {
        match self {
            Self::Routine => config.metered_period_ms,
            Self::Prompt => config.report_period_ms.saturating_mul(2),
            Self::Polled => config.report_period_ms / 4,
        }
    }
}

/// The reports that a connected peer has.
#[derive(Debug, Default)]
pub(crate) struct RelayState {
    /// For each origin, the highest serial that the peer has sent or was sent.
    known: BTreeMap<ReplicaId, u64>,
    /// Set if the peer may lack a report.
    pub(super) due: Option<Urgency>,
    /// The time of the last batch.
    pub(super) sent_ms: Option<u64>,
    pub(super) connected_ms: u64,
    pub(super) congested_until_ms: u64,
}

impl RelayState {
    /// Returns the state of a peer that has to get all reports.
    pub(crate) fn new(now: Now) -> Self {
        Self {
            connected_ms: now.monotonic_ms,
            due: Some(Urgency::Prompt),
            ..Self::default()
        }
    }

    pub(crate) const fn record_congestion(&mut self, now: Now) {
        self.congested_until_ms = now.monotonic_ms + CONGESTED_FOR_MS;
    }

    /// Records that the peer may lack a report.
    pub(crate) fn schedule(&mut self, urgency: Urgency) {
        self.due = self.due.max(Some(urgency));
    }

    pub(crate) fn record_known(&mut self, report: &Report) {
        let known = self.known.entry(report.origin).or_default();
        *known = report.serial.max(*known);
    }

    pub(crate) fn retain(&mut self, retains: impl Fn(ReplicaId) -> bool) {
        self.known.retain(|origin, _| retains(*origin));
    }

    /// Returns true if the peer has the report of `origin` with this serial, or a newer one.
    pub(crate) fn has(&self, origin: ReplicaId, serial: u64) -> bool {
        self.known.get(&origin) >= Some(&serial)
    }
}
