//! What the driver reports about itself, its store and its peers.

pub(crate) mod conditions;
pub(crate) mod counters;
pub(crate) mod health;
