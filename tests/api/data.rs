//! The collections, and the operations that they share.

mod batch;
mod conflicts;
mod counters;
mod edits;
mod expiry;
mod fencing;
mod grammar;
mod indexes;
mod kv;
mod lists;
mod maps;
mod old_edits;
mod queries;
mod records;
mod retries;
mod schema_language;
mod sets;
mod topics;
mod typing;
