//! The vectors that this node had in the last minutes, to make and to decode short reports.
//!
//! A short report names the entries that have changed at its origin in the last seconds. Writes
//! reach all nodes in nearly the same order. So the receiver has had the same other entries at some
//! moment, and finds it here. If one of the two is far behind, there is none, and they probe.

use std::collections::VecDeque;

use grapevine_model::{PartitionId, Root};

use crate::{
    CompactCut, Report,
    engine::{Snapshot, View},
    report::MAX_CHANGED_ENTRIES,
};

/// A short report names the changes of so many report periods. Each has at most one snapshot.
const PERIODS: u64 = 15;

/// Some snapshots stay for so many more periods, to decode the reports that cross a slow link.
const OLDER_PERIODS: u64 = 105;

/// The least number of periods between two of those. It must be well below [`PERIODS`].
const OLDER_STEP_PERIODS: u64 = 5;

#[derive(Debug, Default)]
pub(crate) struct History {
    /// Each with its time, the oldest first.
    snapshots: VecDeque<(u64, Snapshot)>,
    /// Some earlier ones, each with the time at which it left `snapshots`.
    older: VecDeque<(u64, Snapshot)>,
    /// The root digest at the newest snapshot.
    root: Root,
}

impl History {
    /// Takes a snapshot if one is due, and drops old ones.
    pub(crate) fn record(&mut self, view: &dyn View, now_ms: u64, period_ms: u64) {
        let newest = self.snapshots.back();
        if newest.is_none_or(|(at_ms, _)| now_ms >= at_ms + period_ms && self.root != view.root()) {
            self.snapshots
                .push_back((now_ms, Snapshot::from_view(view)));
            self.root = view.root();
        }
        // The first snapshot shows the beginning of the history, however old it is.
        let is_old = |(at_ms, _): &(u64, Snapshot)| now_ms >= at_ms + PERIODS * period_ms;
        while self.snapshots.get(1).is_some_and(is_old) {
            let is_due = (self.older.back())
                .is_none_or(|(at_ms, _)| now_ms >= at_ms + OLDER_STEP_PERIODS * period_ms);
            if let Some((_, snapshot)) = self.snapshots.pop_front().filter(|_| is_due) {
                self.older.push_back((now_ms, snapshot));
            }
        }
        self.older
            .retain(|(at_ms, _)| now_ms < at_ms + OLDER_PERIODS * period_ms);
    }

    /// Returns the number of writes that this node had at most a report period ago.
    pub(crate) fn writes(&self) -> u64 {
        self.snapshots.back().map_or(0, |(_, newest)| newest.writes)
    }

    /// Returns the cut for a short report. After very many writes, it names only the newest.
    pub(crate) fn encode(&self, view: &dyn View, current: &Snapshot) -> CompactCut {
        let since = |base: &Snapshot| {
            let open = PartitionId::all().filter(|id| view.summary(*id).open);
            CompactCut::difference(base, current, open.collect())
        };
        let first = self.snapshots.partition_point(|(_, base)| {
            current.writes.wrapping_sub(base.writes) > MAX_CHANGED_ENTRIES as u64
                && since(base).named_entries() > MAX_CHANGED_ENTRIES
        });
        since(self.snapshots.get(first).map_or(current, |(_, base)| base))
    }

    /// Returns the vectors of a short report, if this node has had the entries that it omits.
    pub(crate) fn decode(&self, report: &Report, current: &Snapshot) -> Option<Snapshot> {
        let difference = report.difference();
        difference.apply(current).or_else(|| {
            // Vectors only grow, so the snapshots that have too much are the last ones.
            let all: Vec<_> = self.older.iter().chain(&self.snapshots).collect();
            let too_new =
                all.partition_point(|(_, base)| difference.unnamed_backlog(base).outgoing == 0);
            difference.apply(&all[too_new.checked_sub(1)?].1)
        })
    }
}
