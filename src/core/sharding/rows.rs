//! Reads of the rows of other nodes.
//!
//! `cluster_rows` reads them from replicas, `cache` keeps them for the
//! request, and `fetch` runs its `query` on a replica.
//!
//! Invariant 22: a scan takes each partition from one replica, and never reads past the earliest
//! key at which a replica stopped.

pub(crate) mod cache;
pub(crate) mod cluster_rows;
pub(crate) mod fetch;
pub(crate) mod query;
