//! The repeated counts in the slots of a counter: see
//! [`PnCounterView::correct`](crate::raw::PnCounterView::correct).

use serde::{Deserialize, Serialize};

use crate::raw::{Origin, Seq, Timestamp};

/// All corrections of a counter, as one replica has computed them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Corrections {
    pub(crate) settled_until: Timestamp,
    /// For the counts up to `settled_until`.
    pub(crate) settled: Vec<Correction>,
    /// For the later counts.
    pub(crate) pending: Vec<Correction>,
}

/// Some counts of one slot that are subtracted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Correction {
    pub(crate) owner: Origin,
    /// The write of the first count.
    pub(crate) first: Seq,
    /// The write of the last count.
    pub(crate) last: Seq,
    /// The number of counts.
    pub(crate) counts: u64,
    /// Their sum.
    pub(crate) total: i128,
}

impl Correction {
    /// Adds other counts of the same slot.
    pub(crate) fn add(&mut self, other: &Self) {
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
        self.counts = self.counts.saturating_add(other.counts);
        self.total = self.total.saturating_add(other.total);
    }
}
