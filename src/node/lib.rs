//! A node: this crate connects the store, sync, the cluster and the servers for clients.
//!
//! A [`Node`] serves clients over the network, and a [`NodeCore`] only through its handle.
//!
//! A node binds every address before it opens the store, so a port that is in use is reported at
//! once. It needs no other node to start.
//!
//! * `running` starts the parts in order, `peering` those that talk to other nodes, and `features`
//!   the optional ones. `context` has the parts that all tasks share.
//! * `membership` combines gossip and the member list, and keeps this node's own entry correct.
//! * `identity` tells this node apart from copies of its directory, and `copies` warns of them.
//! * `id_handover` keeps the replica id across a clean restart.
//! * `evictor` evicts the members that are silent for too long.
//! * `trimming`, `retention`, `expiry` and `checkpoints` delete what is no longer needed.
//! * `duplicates` cancels what is left of an offline edit that two nodes have applied.
//! * `secret_file` reads the cluster secrets again when their file changes.
//! * `websocket` connects a leaf to the HTTP port of a hub.
//! * `first_token` adds the first admin token from a file.
//! * `peer_audit` logs the tokens and members that arrive from other nodes.
//! * `view` reports the state of the cluster, `metrics` the metrics, and `census` the number of
//!   entities.
//! * `barrier` waits for the members. A leaf sends `hub_requests` to the `hub_server` of its hub.
//! * `seed_check` finds out if the seeds of a new node have a cluster.
//! * `catching_up` tells when a node that was away is up to date.
//!
//! This crate must not know what a request or a message means.

mod access;
mod context;
mod error;
mod features;
mod handle;
mod https;
mod leaf;
mod membership;
mod startup;
mod status;
mod workers;

pub use error::NodeError;
pub use features::{BUILT_FEATURES, schema};
pub use grapevine_store::runtime_builder;
pub use startup::running::NodeCore;
pub use startup::servers::Node;
