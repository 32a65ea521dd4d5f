//! The edits that clients made offline. Each edit merges as if a replica had made it at the time of
//! the edit, based on what the client had read.
//!
//! `parse` reads an edit, and its `command` merges it. A `transaction` of edits is stored as a
//! whole.

pub(crate) mod command;
pub(crate) mod edit_ids;
pub(crate) mod parse;
pub(crate) mod signer;
pub(crate) mod transaction;
