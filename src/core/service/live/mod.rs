//! Changes for clients that follow them: pages of changes, the feed, and its listeners.

pub(super) mod changes;
pub(super) mod events;
pub(super) mod feed;
pub(super) mod filter;
mod follower;
pub(super) mod listener;
pub(super) mod messages;
mod sharded;
pub(super) mod subscribers;
