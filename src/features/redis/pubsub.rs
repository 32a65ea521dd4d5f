//! Publish and subscribe, on top of topics.

pub(crate) mod channels;
pub(crate) mod subscribers;
pub(crate) mod subscriptions;
