//! The status of the driver, its store and its peers.

pub(crate) mod conditions;
pub(crate) mod counters;
pub(crate) mod health;
