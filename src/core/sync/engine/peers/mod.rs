//! The connected peers, and the checks of what they send.

pub(super) mod clocks;
pub(super) mod hello;
pub(super) mod peer;
pub(super) mod validate;
pub(super) mod violation;
