//! Leases on a network with delay and silent partitions.

mod fences;
mod groups;
mod network;
mod removals;
mod restore;
mod sessions;
mod sites;
