//! The handlers for the data of users, one file for each resource.

pub(crate) mod batch;
pub mod conflicts;
pub(crate) mod counters;
pub(crate) mod files;
pub(crate) mod kv;
pub(crate) mod maps;
pub(crate) mod offline;
pub(crate) mod sets;
pub(crate) mod tallies;
pub(crate) mod topic_settings;
pub(crate) mod topics;
