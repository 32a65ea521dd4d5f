//! The rule by which the slots of counters merge.
//!
//! A slot has the increments of one replica to one number. Every copy has a prefix of them, so two
//! copies merge to the longer prefix. A reset cancels the prefix that it has seen, which is called
//! the baseline. Baselines also merge to the longer one.

use serde::{Deserialize, Serialize};

use super::Seq;

/// A prefix of the increments of a slot. A longer one is greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Count {
    /// The write with which the replica began at 0, because all before it were cancelled. So the
    /// replica needs no memory of a slot that was removed.
    pub(crate) epoch: Seq,
    /// The write of the last increment.
    pub(crate) last: Seq,
    /// The sum of the increments since `epoch`.
    pub(crate) total: i128,
}

impl Count {
    /// Returns the empty prefix of the epoch that begins with the write `epoch`.
    pub(crate) fn start(epoch: Seq) -> Self {
        Self {
            epoch,
            ..Self::default()
        }
    }

    /// Returns the prefix after one more increment, which is the write `seq`.
    pub(crate) fn plus(self, by: i128, seq: Seq) -> Self {
        Self {
            epoch: self.epoch,
            last: seq,
            total: self.total.saturating_add(by),
        }
    }

    /// Returns the sum of the increments after `baseline`, a shorter prefix of the same epoch.
    pub(crate) fn sum_after(self, baseline: Self) -> i128 {
        self.total.saturating_sub(baseline.total)
    }

    /// Returns the position of a sum that only moves away from 0. It is the same on every replica.
    pub(crate) fn absolute(total: i128) -> Self {
        Self {
            epoch: Seq::new(1),
            last: Seq::new(total.unsigned_abs().try_into().unwrap_or(u64::MAX)),
            total,
        }
    }
}
