//! Keeps counters exact when a client repeats a request, also at another node.
//!
//! `keyed_request` writes a [record](grapevine_model::IdempotencyRecord) of each request. From
//! these records, `plan` finds the requests that several nodes have counted, and the records that
//! are old. A read that waits for a value subtracts the duplicates itself (`corrected`).
//! `space` decides which keys make room at a limit.

pub(crate) mod corrected;
pub(crate) mod keyed_request;
pub(crate) mod plan;
pub(crate) mod space;
