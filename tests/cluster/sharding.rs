//! Clusters with a layout, and writes that ask for several disks.

mod concern;
mod files;
mod hints;
mod moves;
mod refusals;
mod requests;
