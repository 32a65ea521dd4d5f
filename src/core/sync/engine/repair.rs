//! Repair: fetches data that a pull cannot find, because our version vector already covers it.
//!
//! That is needed if a disk has damaged an entity, or if two copies of a partition differ although
//! they have the same writes.
//!
//! - `divergence` tracks the partitions that differ, and when to try again.
//! - `session` is one repair, and `repairs` runs them in turn.
//! - `bundles` does the same for sites without a link.

pub(super) mod bundles;
pub(super) mod divergence;
pub(super) mod repairs;
pub(super) mod session;
