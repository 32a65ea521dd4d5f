//! Requests in a cluster with a layout: this node coordinates, and the replicas of a partition
//! decide.
//!
//! `router` chooses a replica for each partition. `call` sends a typed request to it, and `server`
//! runs the requests of other coordinators. A replica trusts its coordinator, which has checked the
//! rights, and never forwards a call.

mod call;
mod capacity;
mod layout_status;
mod needs;
mod rebalance;
mod router;
mod server;

pub(crate) use call::{Call, CallFailure, CallKind};
pub(crate) use needs::Needs;
pub(crate) use router::Router;
