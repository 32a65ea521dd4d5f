//! Tables: records of the application's own type, each stored as a map.
//!
//! `table` has the requests, and `encoding` makes their bodies. `diff` finds what an update has
//! changed. `merge_paths` has the nested objects that the program lets merge, and checks them
//! against what the type writes (`shape`) and reads (`declared`). Only `table` does I/O.

mod declared;
mod diff;
mod encoding;
mod merge_paths;
mod shape;
#[allow(clippy::module_inception, reason = "the noun of the file is the table")]
mod table;

pub use table::{Record, RecordChange, Table};
