//! Imports and exports contacts as CSV (RFC 4180).
//!
//! [`check_csv`] checks the whole file before any row is imported, because one misplaced quote
//! shifts everything after it. The names of the columns decide what they mean: the names of Google
//! and Outlook are known, and those of our own export. A client can also give a column map.

mod check;
mod columns;
mod days;
mod export;
mod formula;
mod row;
mod rows;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use check::MAX_CSV_ROW_BYTES;
pub use check::{CsvShape, InvalidCsv, check_csv};
pub use columns::{ColumnMap, InvalidMap};
pub use days::DayOrder;
pub use export::{csv_header, export_row};
pub use rows::RowReader;
