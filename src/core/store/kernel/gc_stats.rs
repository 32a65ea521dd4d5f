//! The numbers of cells that garbage collection has deleted.

use std::ops::AddAssign;

use grapevine_crdt::raw::{Cell, Value};

/// The number of garbage-collected cells of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GcStats {
    /// Deleted fields.
    pub tombstones: u64,
    /// Removals of whole entities.
    pub removals: u64,
    /// Values and counts of removed entities.
    pub values: u64,
    /// Records of requests that counters have forgotten.
    pub requests: u64,
}

impl GcStats {
    pub(super) fn add(&mut self, cell: &Cell) {
        let number = match cell.value {
            Value::Tombstone => &mut self.tombstones,
            Value::Dots(_) => &mut self.removals,
            Value::Bytes(_) | Value::Part(_) => &mut self.values,
        };
        *number += 1;
    }
}

impl AddAssign for GcStats {
    fn add_assign(&mut self, more: Self) {
        self.tombstones += more.tombstones;
        self.removals += more.removals;
        self.values += more.values;
        self.requests += more.requests;
    }
}
