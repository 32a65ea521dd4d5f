//! Splits the text of one row into cells.
//!
//! The `csv` crate reads everything after an unclosed quote as one cell, and so loses the people in
//! the next rows. Here a quote without a proper partner is an ordinary character.

use crate::decode::BOM;

/// Maximum number of columns of a header.
pub(super) const MAX_CSV_COLUMNS: usize = 1_024;
pub(super) const LINE_BREAKS: [char; 2] = ['\r', '\n'];
/// If several delimiters fit equally well, the last one wins.
pub(super) const DELIMITERS: [char; 4] = ['|', '\t', ';', ','];

/// The cells of one row.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    /// The trimmed cells; at most one more than [`MAX_CSV_COLUMNS`].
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
        let mut record = Self {
            delimiter,
            ..Self::default()
        };
        let mut rest = text.trim_start_matches(BOM);
        loop {
            let inner = rest.trim_start_matches(' ').strip_prefix('"');
            let quoted = inner.and_then(|inner| split_quoted(inner, delimiter));
            let (mut cell, after) = quoted.unwrap_or_else(|| {
                rest.split_at(rest.find([delimiter, '\r', '\n']).unwrap_or(rest.len()))
            });
            if quoted.is_none() && inner.is_some() && cell.matches('"').count() == 1 {
                record.unclosed_cell = Some(record.cells.len());
                cell = cell.trim_start_matches([' ', '"']);
            }
            let cell = cell.trim_matches(is_padding);
            if record.cells.len() <= MAX_CSV_COLUMNS {
                let unescaped = quoted.map(|_| cell.replace("\"\"", "\""));
                record
                    .cells
                    .push(unescaped.unwrap_or_else(|| cell.to_owned()));
            } else if !cell.is_empty() {
                cell.clone_into(&mut record.cells[MAX_CSV_COLUMNS]);
            }
            let Some(next) = after.strip_prefix(delimiter) else {
                record.bytes = text.len() - after.len();
                return record;
            };
            rest = next;
        }
    }

    /// Reads the first row of `text` with the delimiter that gives the most cells.
    pub(super) fn sniff(text: &str) -> Self {
        let records = DELIMITERS.map(|delimiter| Self::parse(text, delimiter));
        let score = |record: &Self| {
            let cells = record.cells.iter().filter(|cell| !cell.contains('"'));
            (cells.count(), record.unclosed_cell.is_none())
        };
        records.into_iter().max_by_key(score).unwrap_or_default()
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

/// Splits the text after an opening quote into the cell and the rest. Returns `None` if the quote
/// is not closed before another cell opens one.
fn split_quoted(text: &str, delimiter: char) -> Option<(&str, &str)> {
    let separators = [delimiter, '\r', '\n'];
    // Some programs do not double the quotes inside a cell. Those come in pairs on one line.
    let mut is_in_pair = false;
    let mut end = 0;
    loop {
        let start = end + text[end..].find('"')?;
        if is_in_pair && text[end..start].contains(LINE_BREAKS) {
            return None;
        }
        end = text.len() - text[start..].trim_start_matches('"').len();
        let is_odd = (end - start) % 2 == 1;
        let after = text[end..].trim_start_matches(' ');
        let before = text[..start].trim_end_matches([' ', '\u{feff}']);
        let is_cell_start = before.is_empty() || before.ends_with(separators);
        let is_cell_end = after.is_empty() || after.starts_with(separators);
        if is_cell_end && is_odd && !is_in_pair {
            return Some((&text[..end - 1], after));
        }
        if is_cell_start && (is_odd || is_in_pair) {
            return None;
        }
        if is_cell_end && !is_odd && is_in_pair {
            return Some((&text[..end - 1], after));
        }
        is_in_pair ^= is_odd;
    }
}
