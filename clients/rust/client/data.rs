//! The operations on an application's data: one file for each kind, and batches of writes.

pub(crate) mod batch;
pub(crate) mod counters;
pub(crate) mod files;
pub(crate) mod kv;
pub(crate) mod leases;
pub(crate) mod maps;
pub(crate) mod offline;
pub(crate) mod sets;
pub(crate) mod topics;
