//! Clusters with a layout, and writes that ask for several disks.

mod concern;
mod failover;
mod files;
mod hints;
mod moves;
mod positions;
mod refusals;
mod requests;
mod sessions;
mod streams;
mod tokens;
