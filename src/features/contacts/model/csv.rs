//! Imports and exports contacts as CSV (RFC 4180).
//!
//! [`grapevine_table`] decodes and splits a file. An import goes from its cells (`record`), to rows
//! under a header (`table`), to cards (`rows`). A column gets its field from the client's column map,
//! or else from its name (`vocabulary`, `names`), or else from its values (`guess`). An odd row is
//! repaired or rejected alone.

mod columns;
mod days;
mod export;
mod formula;
mod guess;
mod header;
#[cfg(test)]
mod language_tests;
mod names;
#[cfg(test)]
mod office_tests;
mod record;
mod returned;
mod row;
mod rows;
mod table;
#[cfg(test)]
mod tests;
mod values;
mod vocabulary;

pub use columns::{ColumnMap, InvalidMap};
pub use export::{csv_header, export_row};
pub use rows::RowReader;
pub use table::{CsvOptions, InvalidCsv};
