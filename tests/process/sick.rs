//! A sharded cluster with sick and lost nodes, and its ordinary repairs.

mod cluster;
mod commands;
mod load;
mod repairs;
mod routing;
