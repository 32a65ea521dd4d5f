//! Limits the space under each prefix that a user can write (invariant 39).
//!
//! On the writer thread, each command runs first. Then `check` sees its real effect, and undoes it
//! if that exceeds the `limits`. So all collections and protocols have one rule, and replication
//! has none.

pub(crate) mod check;
pub(crate) mod limits;
