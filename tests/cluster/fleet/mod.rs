//! Leaves, many hubs, and sites without a network.

mod bundles;
mod failover;
mod leaf_concern;
mod many_hubs;
mod metered;
mod ship;
mod uplink;
