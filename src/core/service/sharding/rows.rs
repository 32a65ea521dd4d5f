//! Reads of the rows of other nodes.
//!
//! `cluster_rows` reads them from replicas, `lists` makes lists of them, `cache` keeps them for the
//! request, and `fetch` runs its `query` on a replica.
//!
//! Invariant 22: a scan takes each partition from one replica, and never reads past the earliest
//! key at which a replica stopped.

mod cache;
mod cluster_rows;
mod fetch;
mod lists;
mod query;

pub(crate) use cluster_rows::ClusterRows;
pub(crate) use query::RowsCall;
