//! The data that users see: key-values, counters, maps, sets and topics.
//!
//! Each is a typed view of the cells of an entity, and turns a change into new cells.

pub(crate) mod attributes;
pub mod conflict;
pub mod counter;
pub(crate) mod exact_json;
pub(crate) mod fencing;
pub mod file;
pub(crate) mod idempotency;
pub(crate) mod instant;
pub mod json_size;
pub mod kv;
pub mod map;
pub(crate) mod mutation;
mod number;
pub(crate) mod register;
pub mod set;
pub(crate) mod topics;
