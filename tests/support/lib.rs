//! Shared test code: the `grapevine` program, nodes in this process and as real processes, HTTP
//! clients, and waiting.
//!
//! No test sleeps and hopes: every wait is for a condition, with a deadline. No port is fixed: the
//! system chooses it, or [`ports`] does for a node that its peers can dial later. Every test has
//! its own cluster name, so that a reused port never connects the nodes of two tests.

#![allow(
    missing_docs,
    clippy::must_use_candidate,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    reason = "only our tests use this crate"
)]

pub mod client;
pub mod cluster;
pub mod edits;
pub mod events;
pub mod invitations;
pub mod nodes;
pub mod ports;
pub mod process;
pub mod program;
pub mod proxy;
pub mod raw_peer;
pub mod redis;
pub mod reference;
pub mod responses;
pub mod shards;
pub mod wait;
