//! The grow-only counter.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{DocumentWriter, impl_crdt, slots::Slots};

/// A counter that only rises. Each replica counts in its own slot, and the value is their sum.
///
/// It begins at 0 again only by [`Crdt::clear`](crate::Crdt::clear), as when a map removes its key.
///
/// ```
/// use grapevine_crdt::{Document, GCounter, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<GCounter>::new();
/// let mut there = here.clone();
/// here.edit(&mut ann, |visits, writer| visits.increment(writer, 5));
/// there.edit(&mut bob, |visits, writer| visits.increment(writer, 2));
/// here.merge(&there);
/// assert_eq!(here.value(), 7);
/// ```
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GCounter {
    slots: Slots,
}

impl_crdt!(GCounter { slots });

impl GCounter {
    /// Adds `by`.
    pub fn increment(&mut self, writer: &mut DocumentWriter<'_>, by: u64) {
        self.slots.add(writer, by.into());
    }

    /// Returns the sum of all counts.
    #[must_use]
    pub fn value(&self) -> u128 {
        self.slots.sum().try_into().unwrap_or(0)
    }
}

impl fmt::Debug for GCounter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(formatter)
    }
}
