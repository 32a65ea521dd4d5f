//! The cells of one row, without the spaces around them, which no field of a contact keeps.

use grapevine_table::{Cell, DELIMITERS, Row};

use crate::vcard::line_reader::BOM;

/// Maximum number of columns of a header.
pub(super) const MAX_CSV_COLUMNS: usize = 1_024;

/// The cells of one row.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    /// The trimmed cells.
    pub(super) cells: Vec<String>,
    pub(super) delimiter: char,
    /// The length of the row in the text, without its last line break.
    pub(super) bytes: usize,
    /// The index of a cell whose opening quote is not closed.
    pub(super) unclosed_cell: Option<usize>,
}

impl Record {
    /// Reads the first row of `text`.
    pub(super) fn parse(text: &str, delimiter: char) -> Self {
        let rest = text.trim_start_matches(BOM);
        let mut record = Self::new(&Row::parse(rest, delimiter));
        record.bytes += text.len() - rest.len();
        record
    }

    pub(super) fn new(row: &Row<'_>) -> Self {
        let text = |cell: &Cell<'_>| {
            let text = cell.text();
            let stray = |c| (c == ' ' || c == '"') && cell.is_unclosed();
            text.trim_start_matches(stray)
                .trim_matches(is_padding)
                .to_owned()
        };
        Self {
            cells: row.cells.iter().map(text).collect(),
            delimiter: row.delimiter,
            bytes: row.text.len(),
            unclosed_cell: row.cells.iter().rposition(Cell::is_unclosed),
        }
    }

    /// Reads the first row of an appended file, with the delimiter that gives the most cells.
    pub(super) fn sniff(text: &str) -> Self {
        let records = DELIMITERS.map(|delimiter| Self::parse(text, delimiter));
        let score = |record: &Self| {
            let cells = record.cells.iter().filter(|cell| !cell.contains('"'));
            (cells.count(), record.unclosed_cell.is_none())
        };
        records
            .into_iter()
            .rev()
            .max_by_key(score)
            .unwrap_or_default()
    }

    /// The number of cells that are not empty.
    pub(super) fn filled_cells(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// The number of cells without the empty ones at the end.
    pub(super) fn width(&self) -> usize {
        let last = self.cells.iter().rposition(|cell| !cell.is_empty());
        last.map_or(0, |index| index + 1)
    }
}

/// Spaces, byte order marks, and the characters with which old programs end a file.
fn is_padding(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{feff}' | '\0' | '\x1a')
}
