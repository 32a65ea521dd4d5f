//! Tables: records of the application's own type, each stored as a map.
//!
//! `shape` and `probe` find out which parts of a record can merge. `diff` finds what an update has
//! changed, and `encoding` turns that into the fields of a map. None of them does I/O.

mod diff;
mod encoding;
mod probe;
mod shape;
#[allow(clippy::module_inception, reason = "the noun of the file is the table")]
mod table;

pub use table::{Record, RecordChange, Table};
