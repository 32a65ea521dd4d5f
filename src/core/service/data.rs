//! The reads and writes of each collection. `read` and `write` have the steps that they all share.

mod conflicts;
pub(crate) mod counters;
pub(crate) mod kv;
pub(crate) mod lifetime;
pub(crate) mod maps;
pub(crate) mod node_names;
pub(crate) mod sets;
pub(crate) mod shared_names;
pub(crate) mod to_api;
pub(crate) mod topics;
