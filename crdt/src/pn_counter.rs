//! The counter that goes up and down.
//!
//! It has the slots of a [`GCounter`], and merges by the rule in `g_counter.rs`. The textbook
//! design has two such counters, one for increments and one for decrements. One is enough here,
//! because a merge finds the later copy of a slot by its last write, and not by its total.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Crdt as _, DocumentWriter, GCounter, impl_crdt};

/// A counter that goes up and down. A reset cancels only the counts that its copy has.
///
/// ```
/// use grapevine_crdt::{Document, PnCounter, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<PnCounter>::new();
/// here.edit(&mut ann, |stock, writer| stock.add(writer, 10));
/// let mut there = here.clone();
/// here.edit(&mut ann, |stock, writer| stock.add(writer, -2));
/// there.edit(&mut bob, |stock, writer| stock.reset(writer));
/// here.merge(&there);
/// assert_eq!(here.value(), -2);
/// ```
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PnCounter {
    slots: GCounter,
}

impl_crdt!(PnCounter { slots });

impl PnCounter {
    /// Adds `by`, which may be negative.
    pub fn add(&mut self, writer: &mut DocumentWriter<'_>, by: i64) {
        self.slots.add(writer, by.into());
    }

    /// Sets this copy to 0.
    pub fn reset(&mut self, writer: &mut DocumentWriter<'_>) {
        self.slots.clear(writer);
    }

    /// Returns the sum of the counts that no reset has cancelled.
    #[must_use]
    pub fn value(&self) -> i128 {
        self.slots.sum()
    }
}

impl fmt::Debug for PnCounter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(formatter)
    }
}
