//! Leases on a network with delay and silent partitions.

mod ensembles;
mod fences;
mod last_release;
mod network;
mod removals;
mod restore;
mod sessions;
mod sites;
