//! A position in the increments of one replica to one number.

use serde::{Deserialize, Serialize};

use crate::Seq;

/// A prefix of the increments of a slot. A longer one is greater.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Count {
    /// The write with which the replica began at 0, because all before it were cancelled. So the
    /// replica needs no memory of a slot that was removed.
    pub(super) epoch: Seq,
    /// The write of the last increment.
    pub(super) last: Seq,
    /// The sum of the increments since `epoch`.
    pub(super) total: i128,
}
