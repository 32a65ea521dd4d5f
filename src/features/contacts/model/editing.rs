//! Turns a change of a contact into cells.
//!
//! A client sends a whole `draft` or a `patch`, and `edits` compares it with the stored contact.
//! `conflicts` has the values that lost against a concurrent edit.

pub(crate) mod authors;
#[cfg(test)]
mod conflict_laws;
pub mod conflicts;
pub(crate) mod draft;
pub mod edits;
#[cfg(test)]
mod laws;
pub(crate) mod merge;
pub(crate) mod moved_conflicts;
pub mod offline;
mod partial_edit;
pub(crate) mod patch;
