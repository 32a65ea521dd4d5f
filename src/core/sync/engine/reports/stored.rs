//! A report as this node retains it: with its decoded vectors, its sender and its age.

use std::sync::Arc;

use grapevine_crdt::raw::ReplicaId;

use super::history::History;
use crate::{
    Report,
    engine::{Backlog, KnownVector, Snapshot, View},
};

const MAX_COMPARISON_PAUSE_MS: u64 = 60_000;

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
    /// True if the report is for the link of a leaf, and this node is known to have all its writes.
    pub(crate) is_covered: bool,
    /// When the report of a scoped leaf was last compared with our store.
    pub(crate) compared_ms: u64,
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

    /// The same for a report with the view of a scoped leaf. `link` is that view of our store.
    pub(crate) fn compare_scoped(&mut self, link: &dyn View) {
        if self.vectors.is_none() {
            self.vectors = self.report.decode(link, &[]).map(Arc::from);
        }
        let vectors = self.vectors.as_deref();
        self.is_covered = vectors.is_some_and(|vectors| Backlog::new(vectors, link).incoming == 0);
    }

    /// Returns true if the report of a leaf that is away should be compared again. The last report
    /// of such a leaf may never become decodable, so the pauses grow with its age.
    pub(crate) fn is_comparison_due(&self, now_ms: u64) -> bool {
        let age_ms = self.compared_ms.saturating_sub(self.received_ms);
        now_ms >= self.compared_ms + age_ms.min(MAX_COMPARISON_PAUSE_MS)
    }

    /// Returns the vectors if they can be trusted.
    pub(crate) fn current_vectors(&self) -> Option<&[KnownVector]> {
        self.vectors.as_deref().filter(|_| !self.is_outdated)
    }
}
