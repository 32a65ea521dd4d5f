//! Counts the space under the prefixes that have a quota.
//!
//! The first request for a prefix makes one `scan` of a snapshot, beside the writer. From then on,
//! each commit adds its `changes` to the `meters`. Nothing is stored, so the counts cannot be wrong
//! after a crash, and a node without quotas does no work for them.

pub(crate) mod changes;
pub(crate) mod meters;
pub(crate) mod scan;
