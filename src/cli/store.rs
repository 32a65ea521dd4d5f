//! Commands on a data directory: backups, checks and repairs.

pub(crate) mod closed;
pub(crate) mod compact;
pub(crate) mod repair_clock;
pub(crate) mod salvage;
pub(crate) mod verify;
