//! Changes for clients that follow them: feeds, listeners, and the positions from which a client
//! continues.

pub(super) mod changes;
pub(super) mod checkpoint_rows;
pub(super) mod checkpoints;
pub(super) mod events;
pub(super) mod feed;
pub(super) mod filter;
mod follower;
pub(super) mod listener;
pub(super) mod messages;
mod moment_cache;
pub(super) mod positions;
pub(super) mod reading;
mod sharded;
pub(super) mod subscribers;
pub(super) mod view;
