//! Leases on a network with delay and silent partitions.

mod groups;
mod network;
mod sessions;
mod sites;
