//! Live streams and the changes since a position.

pub(super) mod changes;
pub mod events;
pub(crate) mod filter;
pub(super) mod watch;
