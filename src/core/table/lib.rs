//! Reads a table as people save it, for the imports of records and of contacts.
//!
//! Bytes become text ([`Decoded`]), its first rows show the delimiter and the header ([`Layout`]),
//! and a [`Buffer`] hands out one [`Row`] at a time. The meaning of a cell is left to each import.
//!
//! Invariant: the names and values in an export of ours cannot change how it is split. Otherwise
//! one user's value could become the key of another user's record.

mod buffer;
mod layout;
mod row;
mod text;

pub use buffer::Buffer;
pub use layout::{
    DELIMITERS, EXPORT_KEY, Hints, Layout, UnclearDelimiter, declared_delimiter, delimiter_name,
    parse_delimiter,
};
pub use row::{Cell, LINE_BREAKS, MAX_COLUMNS, Row, after_line_break};
pub use text::{Decoded, UnknownCharset, WrongCharset, file_charset, parse_charset};
