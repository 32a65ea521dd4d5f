//! The one link of a leaf (`uplink`), and the choice of its hub.

mod failback;
pub(crate) mod hub_choice;
pub(crate) mod uplink;
