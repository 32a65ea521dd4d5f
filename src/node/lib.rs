//! A node: this crate connects the store, sync, the cluster and the servers for clients.
//!
//! A [`Node`] serves clients over the network, and a [`NodeCore`] only through its handle.
//!
//! A node binds every address before it opens the store, so a port that is in use is reported at
//! once. It needs no other node to start, except once to [`join`] with an invitation.
//!
//! * `startup` starts and stops the parts, and `features` the optional ones. `context` has the
//!   parts that all tasks share.
//! * `membership` joins the cluster, leaves it, and evicts silent members.
//! * `access` loads secrets, keys and the first access token.
//! * `workers` delete what has expired or is no longer needed.
//! * `status` reports the state of the cluster, and the metrics.
//! * `leaf` lets a leaf ask its hub.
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

pub use access::certificate::{SelfSigned, create_own_certificate};
pub use error::NodeError;
pub use features::{BUILT_FEATURES, store_hooks};
pub use grapevine_store::runtime_builder;
pub use membership::advertiser::{AdvertisedAddresses, advertised_addresses};
pub use startup::existing_data::belongs_to_cluster_with_secret;
pub use startup::join::join;
pub use startup::running::NodeCore;
pub use startup::servers::Node;
