//! Changes the cluster secret on all hubs, in the three rounds of [`grapevine_secret::Rotation`].
//!
//! Each request asks all hubs for their state, and then runs one round. The hub that gets the
//! request stores nothing about it, so any hub can get the next one.
//!
//! Invariant: a round begins only after every hub has completed the one before. So any two hubs
//! always have a secret in common.

pub(crate) mod call;
pub(crate) mod coordinator;
