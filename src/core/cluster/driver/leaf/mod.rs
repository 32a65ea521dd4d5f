//! The one link of a leaf (`uplink`), and the choice of its hub.

mod failback;
mod failover;
pub(crate) mod hub_choice;
mod search;
pub(crate) mod uplink;
