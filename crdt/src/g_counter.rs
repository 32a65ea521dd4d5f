//! The grow-only counter.

use serde::{Deserialize, Serialize};

use crate::{OverflowError, PnCounter, Replica, traits::forward_to_field};

/// A counter that only rises. The counts of all copies add up.
///
/// ```
/// use grapevine_crdt::{Crdt, GCounter, Replica};
///
/// let (mut ann, mut bob) = (Replica::new(|| 1), Replica::new(|| 2));
/// let (mut here, mut there) = (GCounter::new(), GCounter::new());
/// here.increment(&mut ann, 5)?;
/// there.increment(&mut bob, 2)?;
/// here.merge(&there);
/// assert_eq!(here.value(), 7);
/// # Ok::<(), grapevine_crdt::OverflowError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GCounter(PnCounter);

forward_to_field!(GCounter);

impl GCounter {
    /// Adds `by`.
    ///
    /// # Errors
    /// If this copy would exceed `u64::MAX`.
    pub fn increment(&mut self, replica: &mut Replica, by: u64) -> Result<(), OverflowError> {
        self.0.add(replica, by.into())
    }

    /// Returns the sum of all counts.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.0.value().try_into().unwrap_or(0)
    }
}
