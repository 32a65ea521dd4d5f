//! Calls between nodes: a request, and one response to it.
//!
//! To add a call, implement [`Call`] for its request, and register a [`Handler`] at an
//! [`Endpoint`]. Another node then sends the request with [`CallConnection::call`]. Usually a
//! [`CallClient`] does that, and opens the connection when it is needed. A leaf with a key can
//! make the call only if [`Handler::admit_leaf`] allows it.
//!
//! A node has several endpoints, each with its own connections, so a large exchange of data
//! cannot delay a lease. Only [`EndpointId::Leaves`] uses the sync link of a leaf, because a new
//! connection costs several round trips.

mod call;
mod client;
mod connection;
mod endpoint;
mod link;
mod server;
#[cfg(test)]
mod tests;

pub use call::{Call, CallError, Handler};
pub use client::{CallClient, Callee, LONG_POLL};
pub use connection::CallConnection;
pub use endpoint::Endpoint;
pub use grapevine_sync::{EndpointId, PeerInfo, engine::MAX_CLOCK_AHEAD_MS};
pub use link::CallLink;
