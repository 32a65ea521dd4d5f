//! Hinted handoff: a write with the concern `any` that reaches no replica becomes an offline edit,
//! which this node stores and delivers later.
//!
//! `hint` turns a write into a hint, `file` stores hints, `handoff` accepts and lists them, and
//! `delivery` sends them to replicas.
//!
//! Invariants 27 to 30: only a write that no replica has run becomes a hint. A hint keeps its time.
//! A hinted deletion writes its tombstone unless a later write is there. A hint is deleted only
//! after a replica has merged it, or when the operator drops it.
//!
//! Without these rules, an old put could replace a newer value or bring back a deleted key, and a
//! value that reaches the replica late would survive its deletion.
//!
//! The coordinator moves its clock past a hint, so the client's next write through it is later. For
//! other coordinators, the session token has a time, which counts only in requests that allow
//! hints. A limited client may have invented that time, so its request waits for it, and never
//! moves the clock.

pub(crate) mod delivery;
pub(crate) mod file;
pub(crate) mod handoff;
pub(crate) mod hint;
pub(crate) mod store;
pub(crate) mod user_space;
