//! Requests in a cluster with a layout: this node coordinates, and the replicas of a partition
//! decide.
//!
//! `router` and `attempts` choose a replica for each partition. `call` sends a typed request to it,
//! and `server` runs the requests of other coordinators. A replica trusts its coordinator, which
//! has checked the rights, and never forwards a call. `rows` reads data, and `commands::forward`
//! writes it.
//!
//! Positions and sessions refer to the known cut, which `vectors` and `cut_worker` maintain.
//! `changes` and `messages` read what a client has missed.

mod attempts;
mod call;
mod call_counts;
mod capacity;
mod changes;
mod cut_worker;
mod handover;
mod layout_status;
mod messages;
mod needs;
mod rebalance;
mod router;
mod rows;
mod server;
mod vectors;

pub(crate) use attempts::Attempts;
pub(crate) use call::{Call, CallFailure, CallKind};
#[cfg(test)]
pub(crate) use call::{decode, encode};
pub(crate) use changes::{ChangeRange, PageStart, Selection};
pub(crate) use grapevine_positions::RequiredWrites;
pub(crate) use messages::Messages;
pub(crate) use router::{Router, Routes};
pub(crate) use rows::{ClusterRows, DataView, ViewSource};
