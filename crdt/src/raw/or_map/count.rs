//! A position in the increments of one replica to one number.

use serde::{Deserialize, Serialize};

use crate::raw::Seq;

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
    /// Returns the position of a sum that only moves away from 0. It is the same on every replica.
    pub(crate) fn absolute(total: i128) -> Self {
        Self {
            epoch: Seq::new(1),
            last: Seq::new(total.unsigned_abs().try_into().unwrap_or(u64::MAX)),
            total,
        }
    }
}
