//! The leases that are held, when they end, and who waits for them.

pub(crate) mod board;
mod deadlines;
pub(crate) mod leases;
pub(crate) mod token;
pub(crate) mod wait_queue;
