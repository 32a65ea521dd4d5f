//! Shared test code: the `grapevine` program, nodes in this process and as real processes, HTTP
//! clients, and waiting.
//!
//! No test sleeps and hopes: every wait is for a condition, with a deadline. No port is fixed: the
//! system chooses it, or [`ports`] does for a node that its peers can dial later. Every test has
//! its own cluster name, so that a reused port never connects the nodes of two tests.

#![allow(dead_code, reason = "each test binary uses its own part of this")]

pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod invitations;
pub(crate) mod nodes;
pub(crate) mod ports;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod proxy;
pub(crate) mod raw_peer;
pub(crate) mod redis;
pub(crate) mod reference;
pub(crate) mod responses;
pub(crate) mod shards;
pub(crate) mod wait;
