//! Write concern: a response waits until several stores have made the write durable.
//!
//! A [`WriteTracker`] in the caller records what the commits of a request have changed. After the
//! request, `wait` sends `ConfirmCall` to the replicas and counts their stores. A leaf lets its hub
//! do that (`relayed`).
//!
//! Invariants: a store confirms the whole version vector that the deciding replica had in the
//! partition, not only the new dots. So a request that changes nothing, such as a retry, waits for
//! the earlier write that made it unnecessary. A write that is not confirmed is never undone.

mod confirm;
mod confirmations;
mod relayed;
mod replicas;
mod tracker;
mod wait;

pub(crate) use confirm::{ConfirmCall, confirm_system_writes, writes_to_confirm};
pub use confirmations::Confirmations;
pub(crate) use relayed::ConfirmOnHubsCall;
pub use tracker::WriteTracker;
