//! Joins the cluster, leaves it, and evicts silent members.
//!
//! The `updater` keeps this node's entry in the member list correct. `identity` tells this node
//! apart from `copies` of its directory, and `id_handover` keeps its replica id across a restart.
//! The `advertiser` finds its address, and `reachability` checks that the other hubs can use it.

pub(crate) mod advertiser;
pub(crate) mod copies;
pub(crate) mod eviction;
pub(crate) mod id_handover;
pub(crate) mod identity;
mod leaving;
pub(crate) mod reachability;
pub(crate) mod takeover;
pub(crate) mod timekeeper;
pub(crate) mod updater;
