//! Entries: the values of a contact that have parts. These are its phones, e-mail, web and postal
//! addresses, and the parts of its name.
//!
//! For example, the office corrects a number while a ship changes its label. Each writes the whole
//! entry as one cell, and records which write last changed each part. Both cells stay in the field,
//! and a reader combines them. If both changed the same part, the earlier cell is a conflict as a
//! whole. Entries with equal content that two people added under different ids are *twins*, and are
//! shown as one.
//!
//! - `parts` splits a value, `framing` stores it with its provenance, and `revision` merges two
//!   cells.
//! - `entry` combines the cells of a field, and finds twins.
//! - `view` returns an entity with one value for each entry. The rest of the crate reads that.
//! - `write` completes the cells of an edit that was computed from such a view.
//!
//! Law: the result depends only on cells that garbage collection keeps.
//!
//! Only the next edit stores the value that a reader has combined, because otherwise every node
//! would write it.

mod entry;
mod framing;
#[cfg(test)]
mod laws;
mod parts;
mod revision;
#[cfg(test)]
mod tests;
mod view;
mod write;

pub(crate) use entry::Entry;
pub(crate) use framing::without_provenance;
pub(crate) use parts::{is_entry, rebase};
pub(crate) use revision::part_writes;
pub use view::with_visible_ids;
pub(crate) use view::{combined, editable, last_values, plain_value, visible};
pub(crate) use write::{StaleRead, complete_write, rewrite_removed_twins};
