//! Keeps the replica id of a node across a clean restart (`docs/design/membership.md`).
//!
//! A file cannot prove that no other process writes under an id, because files are copied. A
//! running peer can. So a node that stops *deposits* its id at one hub, and *claims* it at its next
//! start. In every other case, it takes a new id.
//!
//! `restart` has both steps, `client` makes their calls, and `keeper` is the side of the hub.
//!
//! Invariant: the right to write under an id moves, and is never copied.
//! `tests/sim/model_check/id_handover.rs` checks the protocol, and shows why it needs each rule.

mod client;
mod keeper;
mod messages;
mod restart;

pub(crate) use client::HandoverClient;
pub(crate) use restart::IdHandover;
