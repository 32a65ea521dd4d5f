//! Shared test code: the `grapevine` program, nodes in this process and as real processes, HTTP
//! clients, and waiting.
//!
//! No test sleeps and hopes: every wait is for a condition, with a deadline. No port is fixed: the
//! system chooses it, or [`ports`] does for a node that its peers can dial later. Every test has
//! its own cluster name, so that a reused port never connects the nodes of two tests.
//!
//! A machine must not change a result. So start programs with `program`, and create HTTP clients
//! with `client::http_client`, which ignore a proxy or a locale in the environment. A test has no
//! tight upper limit of real time. It waits with `wait::DEADLINE`, and sets the timers of its nodes
//! so that the wrong behaviour would take longer than that.
//!
//! The tests of one folder run at the same time, in one process. So a test that changes the
//! environment, the limits or the log level of its process starts one of its own. A test that needs
//! a feature of one operating system is ignored on the others, with its reason.
//!
//! `process` starts the real program, and `nodes` starts nodes inside the test.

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
