//! Garbage collection.

pub(super) mod cycle;
pub(super) mod obsolete_records;
pub(super) mod stability;
