//! Reads of the rows of other nodes.
//!
//! `data_view` gives a request its rows, with or without a layout. `cluster_rows` reads them from
//! replicas, `cache` keeps them for the request, and `fetch` has the call.
//!
//! Invariant 22: a scan takes each partition from one replica, and never reads past the earliest
//! key at which a replica stopped.

mod cache;
mod cluster_rows;
mod data_view;
mod fetch;

pub(crate) use cluster_rows::ClusterRows;
pub(crate) use data_view::{DataView, ViewSource};
pub(crate) use fetch::RowsCall;
