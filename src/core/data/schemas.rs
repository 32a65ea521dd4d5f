//! Finds the errors of a record by the JSON Schemas of its key.
//!
//! The `cache` has the stored schemas, each `compiled` by the library `boon`. That library has no
//! limits, so `keywords` restricts the schemas, and `cost` bounds the work for one record.
//! The `judge` applies them to the writes of clients.
//!
//! We chose `boon` because it is far smaller than `jsonschema`, and so builds faster. Its patterns
//! take linear time.

pub(crate) mod cache;
pub(crate) mod compiled;
mod cost;
pub(crate) mod errors;
pub(crate) mod judge;
mod keywords;
