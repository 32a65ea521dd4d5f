//! Requests in a cluster with a layout: this node coordinates, and the replicas of a partition
//! decide.
//!
//! `router` and `attempts` choose a replica for each partition. `call` sends a typed request to it,
//! and `server` runs the requests of other coordinators. A replica trusts its coordinator, which
//! has checked the rights, and never forwards a call. `rows` reads data, `forward` and
//! `replica` write it, and `encoding` decodes the commands.
//!
//! Positions and sessions refer to the known cut, which `vectors` and `cut_worker` maintain.
//! `positions` waits for it. `changes` and `messages` read what a client has missed, and a
//! `follower` reads new changes for listeners.

mod all_replicas;
mod attempts;
mod call;
mod call_counts;
mod capacity;
mod changes;
mod cut_worker;
mod encoding;
mod failures;
mod follower;
mod forward;
mod layout_status;
mod messages;
mod needs;
mod positions;
mod rebalance;
mod replica;
mod router;
mod rows;
mod server;
mod vectors;

pub(crate) use attempts::Attempts;
pub use call::{Call, CallFailure, CallKind};
pub(crate) use follower::{Follower, FollowerStart};
pub(crate) use forward::Commits;
pub(crate) use grapevine_positions::RequiredWrites;
pub(crate) use messages::MessagesCall;
pub(crate) use positions::require_base;
pub(crate) use replica::Origin;
pub(crate) use router::{Router, Routes};
pub(crate) use rows::ClusterRows;
pub use server::FeatureCalls;

pub(crate) use crate::DataView;
