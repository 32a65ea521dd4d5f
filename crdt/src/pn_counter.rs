//! The counter that goes up and down.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    Replica, raw,
    state::{NOW_MS, State},
    traits::forward_to_field,
};

/// A counter that goes up and down. A reset cancels only the counts that its copy has.
///
/// ```
/// use grapevine_crdt::{Crdt, PnCounter, Replica};
///
/// let (mut ann, mut bob) = (Replica::new(|| 1), Replica::new(|| 2));
/// let mut here = PnCounter::new();
/// here.add(&mut ann, 10)?;
/// let mut there = here.clone();
/// here.reset(&mut ann);
/// there.add(&mut bob, -2)?;
/// here.merge(&there);
/// assert_eq!(here.value(), -2);
/// # Ok::<(), grapevine_crdt::OverflowError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PnCounter(State<(), ()>);

forward_to_field!(PnCounter);

impl PnCounter {
    /// Adds `by`, which may be negative.
    ///
    /// # Errors
    /// If this copy would be further than `u64::MAX` from 0.
    pub fn add(&mut self, replica: &mut Replica, by: i128) -> Result<(), OverflowError> {
        let mut result = Err(OverflowError);
        self.0.write(replica, (), None, |entity, dot, time| {
            let cells = raw::PnCounterView::new(entity, NOW_MS).add(by, None, dot, time);
            cells.inspect(|_| result = Ok(())).unwrap_or_default()
        });
        result
    }

    /// Sets this copy to 0.
    pub fn reset(&mut self, replica: &mut Replica) {
        self.0.write(replica, (), None, |entity, dot, time| {
            raw::PnCounterView::new(entity, NOW_MS).reset(dot, time)
        });
    }

    /// Returns the sum of the counts that no reset has cancelled.
    #[must_use]
    pub fn value(&self) -> i128 {
        raw::PnCounterView::new(&self.0.entity(&()), NOW_MS).value()
    }
}

/// A count was refused because the counter would leave its range. Its value has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OverflowError;

impl fmt::Display for OverflowError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        raw::CounterError::OutOfRange.fmt(formatter)
    }
}

impl std::error::Error for OverflowError {}
