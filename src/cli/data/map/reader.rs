//! A file with the options of its import, and what the parsers of all formats report about it.

use std::collections::BTreeSet;

use grapevine_client::Fields;

use super::{
    cell::CellType,
    date::DayOrder,
    format::Format,
    key::{KEY_COLUMN, RowId, field_name},
    number::DecimalSign,
    schema_types::Schema,
};
use crate::{table_file::TableFile, terminal::counted};

/// Maximum number of warnings about the names of fields.
const MAX_NAME_WARNINGS: usize = 20;

/// One record of a file.
pub(super) struct Row {
    /// The row that a spreadsheet shows, the line, or the position in an array. The first is 1.
    pub(super) number: u64,
    /// The size in the file.
    pub(super) bytes: usize,
    /// The key and the fields, or why they cannot be read.
    pub(super) record: anyhow::Result<(RowId, Fields)>,
}

/// Gets each row. An error ends the reading.
pub(super) type Consumer<'a> = &'a mut dyn FnMut(Row) -> anyhow::Result<()>;

/// The result of the first pass over a file, which stores nothing.
#[derive(Default)]
pub(super) struct Survey {
    /// Lines for the user about the columns.
    pub(super) notes: Vec<String>,
    pub(super) rows_without_key: u64,
    /// The names of fields that no filter can name.
    unreachable_names: BTreeSet<String>,
}

impl Survey {
    pub(super) fn add_name(&mut self, column: &str) {
        let is_unreachable = field_name(column).is_empty() || column.contains('.');
        if is_unreachable && self.unreachable_names.len() < MAX_NAME_WARNINGS {
            self.unreachable_names.insert(column.to_owned());
        }
    }

    /// Returns all that the user should know.
    pub(super) fn into_lines(self) -> Vec<String> {
        let mut lines = self.notes;
        lines.extend(self.unreachable_names.iter().map(|name| {
            format!(
                "warning: filters cannot name the column {name:?}, because they need a name \
                 without dots; rename it"
            )
        }));
        if self.rows_without_key > 0 {
            lines.push(format!(
                "warning: {} no key, so a hash of the content is the key. If you change such a \
                 row and import it again, you get a second record. To avoid that, use --key",
                counted(self.rows_without_key, "row has", "rows have")
            ));
        }
        lines
    }
}

/// A file, and how to read it.
pub(super) struct RecordReader {
    pub(super) file: TableFile,
    /// The value of `--format`.
    pub(super) format: Option<Format>,
    /// The format that the name of the file suggests. The content counts more.
    pub(super) extension: Option<Format>,
    pub(super) likely_delimiter: Option<char>,
    pub(super) decimal_sign: Option<DecimalSign>,
    pub(super) day_order: Option<DayOrder>,
    /// The value of `--multiline`.
    pub(super) is_multiline: bool,
    pub(super) prefix: String,
    /// The value of `--key`.
    pub(super) key: Option<String>,
    /// The values of `--type`.
    pub(super) types: Vec<(String, CellType)>,
    /// `None` if the access token may not read them.
    pub(super) schemas: Option<Vec<Schema>>,
}

impl RecordReader {
    pub(super) fn key_column(&self) -> &str {
        self.key.as_deref().unwrap_or(KEY_COLUMN)
    }
}
