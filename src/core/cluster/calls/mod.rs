//! Calls between nodes: a request, and one response to it.
//!
//! Calls use connections of their own, so a large exchange of data cannot delay them. Each
//! [`Channel`] has separate connections. The layers above encode the requests and responses.

mod client;
mod envelope;
mod server;

pub use client::{CallClient, CallError, Callee, LONG_POLL};
pub use grapevine_sync::{Channel, engine::MAX_CLOCK_AHEAD_MS};
pub use server::{CallHandler, MAX_CALLS, MAX_CALLS_BYTES, MAX_CONNECTIONS, serve};
