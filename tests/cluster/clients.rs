//! Clients that move between nodes, or work offline.

mod checkpoints;
mod invented;
pub(crate) mod mirror;
mod offline_client;
mod session_hops;
mod session_order;
