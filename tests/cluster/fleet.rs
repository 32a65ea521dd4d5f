//! Leaves, many hubs, and sites without a network.

pub(crate) mod bundles;
mod failover;
mod forged_bundles;
mod leaf_concern;
mod leaf_data;
mod leaf_link;
mod many_hubs;
mod registry;
mod returning;
mod ship;
mod uplink;
