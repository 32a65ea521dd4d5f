//! The one link of a leaf (`uplink`), and the choice of its hub. `allow_list` is the side of
//! the hub.

pub(crate) mod allow_list;
mod failback;
mod failover;
pub(crate) mod hub_choice;
pub(crate) mod hub_link;
pub(crate) mod revocation;
mod roaming;
mod search;
pub(crate) mod uplink;
