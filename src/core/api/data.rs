//! An application's data: one file for each kind, and batches, changes and offline edits.

pub(crate) mod batch;
pub(crate) mod conflicts;
pub(crate) mod counters;
pub(crate) mod files;
pub(crate) mod filter;
pub(crate) mod kv;
pub(crate) mod leases;
pub(crate) mod live;
pub(crate) mod maps;
pub(crate) mod offline;
pub(crate) mod sets;
pub(crate) mod topics;
