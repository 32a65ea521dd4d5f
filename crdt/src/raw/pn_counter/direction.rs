//! The direction of a count.

use serde::{Deserialize, Serialize};

/// The direction in which a counter is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Direction {
    /// Up.
    Increment,
    /// Down.
    Decrement,
}

impl Direction {
    /// Returns what a count of `by` in this direction adds to a counter.
    #[must_use]
    pub fn signed(self, by: u64) -> i128 {
        match self {
            Self::Increment => i128::from(by),
            Self::Decrement => -i128::from(by),
        }
    }
}
