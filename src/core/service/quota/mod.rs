//! Limits the space under each prefix that a user can write (invariant 39).
//!
//! Before a commit, `lookup` finds the prefixes of a request and their `limits`. On the writer
//! thread, each command runs first. Then `check` sees its real effect, and undoes it if that is too
//! large. So all collections and protocols have one rule, and replication has none.
//!
//! `report` lists the largest prefixes for an admin.

pub(crate) mod check;
pub(crate) mod limits;
mod lookup;
pub(crate) mod overrides;
mod report;

pub use report::PrefixUsage;
