//! How a request reaches a node: transport, time limits, retries, failover and the session.

pub(crate) mod address;
pub(crate) mod body;
pub(crate) mod call;
pub(crate) mod deadline;
pub(crate) mod failover;
pub(crate) mod retry;
pub(crate) mod session;
pub(crate) mod transport;
pub(crate) mod trust;
