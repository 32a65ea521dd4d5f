//! Commands on a data directory: backups, checks and repairs.

pub(in crate::cli) mod backup;
pub(in crate::cli) mod closed;
pub(in crate::cli) mod compact;
pub(in crate::cli) mod repair_clock;
pub(in crate::cli) mod verify;
