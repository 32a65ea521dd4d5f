//! Lists of maps with a filter, an order or a count.
//!
//! `list` checks the `request`, and runs a `search` here or on the replicas. Each fills a page of
//! `matches`, and the pages of replicas merge.
//!
//! Invariant: a cursor names a position in the order of the result, and nothing of the way in which
//! it was found. So it is valid on every node, with or without an index.

mod cursor;
mod list;
mod matches;
mod request;
mod search;
pub(crate) mod stats;

pub(crate) use list::SearchCall;
pub use request::MapQuery;
