//! Starts and stops a node.
//!
//! A node binds its `addresses` first. Then `running` starts the parts in order, `peering` those
//! that talk to other nodes, and `servers` those for clients. `seed_check` and `catching_up` decide
//! when the node is ready. Before all that, `join` uses an invitation.

mod addresses;
pub(crate) mod catching_up;
mod closed;
pub(crate) mod existing_data;
pub(crate) mod join;
mod peering;
pub(crate) mod running;
pub(crate) mod seed_check;
pub(crate) mod servers;
mod store;
