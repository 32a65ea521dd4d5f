//! Transfers: how writes get from one node to another.

pub(super) mod frontier;
pub(super) mod probes;
pub(super) mod pull;
pub(super) mod pull_window;
pub(super) mod pulls;
pub(super) mod push;
pub(super) mod reconcile;
pub(super) mod rejoin;
pub(super) mod request;
pub(super) mod request_encoding;
pub(super) mod serve;
pub(super) mod vector_encoding;
