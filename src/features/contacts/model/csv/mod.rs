//! Imports and exports contacts as CSV (RFC 4180).
//!
//! An import goes from lines (`line_buffer`) to cells (`record`), to rows under a header (`table`),
//! to cards (`rows`). The names of the columns decide what they mean, unless the client gives a
//! column map. An odd row is repaired or rejected alone.

mod columns;
mod days;
mod export;
mod formula;
mod header;
mod line_buffer;
mod names;
mod quotes;
mod record;
mod returned;
mod row;
mod rows;
mod table;
#[cfg(test)]
mod tests;

pub use columns::{ColumnMap, InvalidMap};
pub use export::{csv_header, export_row};
pub use rows::RowReader;
pub use table::InvalidCsv;
