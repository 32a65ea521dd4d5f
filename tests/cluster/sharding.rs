//! Clusters with a layout, and writes that ask for several disks.

mod moves;
mod refusals;
