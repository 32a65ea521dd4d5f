//! The operations that clients can ask of a node, with their rules, for every protocol.
//!
//! A protocol parses a request, calls a part of the [`Service`] and formats the result. Nothing
//! here knows HTTP or a status code. The parts come from four crates, and each uses only those
//! below it:
//!
//! | crate | what it does |
//! |---|---|
//! | [`grapevine_admin`] | access tokens, users, invitations, members, backups, recovery |
//! | [`grapevine_sharding`] | the [`Replicas`] of a cluster with a layout: forwarding, hints |
//! | [`grapevine_requests`] | sessions, writes, reads and changes, above [`Replicas`] |
//! | [`grapevine_data`] | what each read and write means, for each collection |
//!
//! This crate puts the parts together, and exports their types, so a protocol needs no other.

mod options;
#[allow(
    clippy::module_inception,
    reason = "the file is named after the type in it"
)]
mod service;

pub use access::{AccessEnded, ClientAddress, RequestId, RequestSource};
pub use grapevine_access as access;
pub use grapevine_admin::*;
pub use grapevine_cluster::{
    calls::{Call, Endpoint, Handler, PeerInfo},
    name_list,
};
pub use grapevine_data::*;
pub use grapevine_positions::{
    ChangesRead, Checkpoints, CutView, PositionError, Positions, TombstoneRetention,
};
pub use grapevine_requests::*;
pub use grapevine_sharding::*;
pub use grapevine_store::RequiredWrites;

// exports
pub use options::ServiceOptions;
pub use service::Service;
