//! The simulated clients and their writes.

pub(crate) mod client;
pub(crate) mod offline_client;
pub(crate) mod records;
pub(crate) mod values;
