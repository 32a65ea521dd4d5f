//! Recovery: writes data of a backup into a running cluster, as new writes.
//!
//! An import merges the old cells, so the deletions that came after them win. A recovery reads what
//! the backup *shows*, compares it with what the node shows, and writes the difference under new
//! dots. `plan` compares, `run` reads the file and commits, and `command` makes the
//! cells.
//!
//! Invariants: a recovery writes only collections of users, deletes no key, and keeps deadlines.
//! Repeating it on a node that has its writes changes nothing.

pub(crate) mod command;
mod plan;
mod run;
mod topic_cutoffs;

pub(crate) use plan::plan;
pub use run::Recovery;
