//! Changes for clients that follow them: pages of changes, the feed, and its listeners.

mod behind;
pub(super) mod changes;
mod entity_clock;
mod event_filter;
pub(super) mod events;
pub(super) mod feed;
pub(super) mod filter;
pub(super) mod listener;
mod message_backlog;
pub(super) mod messages;
pub(super) mod pages;
pub(super) mod previous;
