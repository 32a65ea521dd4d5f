//! The parts that the types of this crate share with the entities of Grapevine's nodes.
//!
//! | part | job |
//! |---|---|
//! | [`Dot`], [`CausalContext`] | name writes |
//! | [`HybridClock`] | orders concurrent writes |
//! | [`Register`] | merges values: which stay, and which is visible |
//! | [`Count`] | merges the slots of counters, and their resets |

mod context;
mod count;
mod dot;
mod hlc;
pub(crate) mod pairs;
pub(crate) mod raw_bytes;
mod register;

pub use context::CausalContext;
pub(crate) use count::Count;
pub use dot::{Dot, Origin, ReplicaId, Seq};
pub use hlc::{ClockError, HybridClock, Timestamp};
pub(crate) use register::{Register, RegisterWrite};
