//! Finds the header of a table, and the rows below it that hold records.
//!
//! The header is the first row that is about as full as the others, or else the one with the name
//! of `--key`. Empty rows are skipped, and a row may lack its last cells. A quote that is never
//! closed stops the import.

use std::borrow::Cow;

use anyhow::ensure;
use encoding_rs::UTF_8;
use grapevine_table::{Buffer, Cell, Hints, Layout, Row, delimiter_name};
use grapevine_util::formula::{literal, unguarded};

use super::{
    column::{Content, Kind},
    header::{Header, matching},
    reader::RecordReader,
};
use crate::terminal::counted;

/// The largest map fits, even if all its characters are quotes.
const MAX_ROW_BYTES: usize = 32 * 1_024 * 1_024;
/// Maximum number of rows above the header that the import prints, and of their characters.
const MAX_TITLES: usize = 20;
const MAX_TITLE_CHARS: usize = 80;

#[derive(Clone, Copy)]
pub(super) struct RowPosition {
    /// The number of the row in a spreadsheet.
    pub(super) number: u64,
    /// True if no full row has come since the last empty one.
    is_below_gap: bool,
}

pub(super) struct Shape {
    pub(super) layout: Layout,
    pub(super) header: Header,
    /// The header as the file has it. Joined files repeat it.
    header_text: String,
}

impl Shape {
    /// Reads the file up to its header, and tells the user what it took.
    pub(super) fn open(
        reader: &RecordReader,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<(Self, Buffer<'static>)> {
        let text = reader.file.text()?;
        let charset = text.charset();
        let mut buffer = Buffer::new(text, MAX_ROW_BYTES)?;
        let has_key = |row: &Row<'_>| {
            let names = row.cells.iter().map(Cell::trimmed);
            reader
                .key
                .as_ref()
                .is_some_and(|key| !matching(key, names).is_empty())
        };
        let hints = Hints {
            delimiter: reader.file.delimiter,
            likely: reader.likely_delimiter,
            is_header: &has_key,
        };
        let layout = Layout::find(buffer.text(), hints)?;
        if let Some(sheet) = &reader.file.sheet {
            notes.push(format!("reading the sheet {sheet:?}"));
        } else if charset != UTF_8 || layout.delimiter != ',' {
            let (charset, delimiter) = (charset.name(), delimiter_name(layout.delimiter));
            notes.push(format!("reading {charset}, with the delimiter {delimiter}"));
        }
        buffer.skip(layout.start)?;
        let mut titles = 0;
        while buffer.row() < layout.header && !buffer.text().is_empty() {
            let row = Row::parse(buffer.text(), layout.delimiter);
            if row.filled_cells() > 0 && titles < MAX_TITLES {
                titles += 1;
                let title: String = row.text.chars().take(MAX_TITLE_CHARS).collect();
                notes.push(format!(
                    "skipped row {}, above the header: {title}",
                    buffer.row()
                ));
            }
            buffer.consume(row.text.len())?;
        }
        if layout.header > 1 {
            notes.push(format!("the header is row {}", layout.header));
        }
        let row = next_row(&buffer, layout.delimiter)?;
        ensure!(
            layout.is_export || reader.is_multiline || !row.may_be_joined(row.cells.len()),
            "{}",
            joined_rows("the header")
        );
        let header = Header::read(reader, &row, layout.is_export, notes)?;
        let shape = Self {
            layout,
            header,
            header_text: row.text.to_owned(),
        };
        buffer.consume(shape.header_text.len())?;
        Ok((shape, buffer))
    }

    /// Passes each row that has a record to `visit`.
    pub(super) fn for_each_row(
        &self,
        mut buffer: Buffer<'_>,
        visit: &mut dyn FnMut(RowPosition, &Row<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut is_below_gap = false;
        while !buffer.text().is_empty() {
            let row = next_row(&buffer, self.layout.delimiter)?;
            let is_skipped = if self.layout.is_export && row.cells.len() > 1 {
                row.cells.iter().all(|cell| cell.text().is_empty())
            } else {
                // Old programs end a file with this control character.
                let text = row.text.trim_matches(['\u{feff}', '\x1a']);
                row.filled_cells() == 0 || text.is_empty() || text == self.header_text
            };
            is_below_gap |= is_skipped;
            if !is_skipped {
                let number = buffer.row();
                visit(
                    RowPosition {
                        number,
                        is_below_gap,
                    },
                    &row,
                )?;
                is_below_gap &= row.cells.len() < self.header.names.len();
            }
            buffer.consume(row.text.len())?;
        }
        Ok(())
    }

    /// Returns the cells that are not empty, with their indexes. Fails if the row does not fit.
    pub(super) fn contents<'a>(
        &self,
        reader: &RecordReader,
        position: RowPosition,
        row: &Row<'a>,
    ) -> anyhow::Result<Vec<(usize, Content<'a>)>> {
        let (cells, columns) = (row.cells.len(), self.header.names.len());
        let is_sheet = reader.file.sheet.is_some();
        let is_trusted = self.layout.is_export || is_sheet || reader.is_multiline;
        ensure!(
            is_trusted || !row.may_be_joined(columns),
            "{}",
            joined_rows("it")
        );
        // Empty cells at the end may be missing, but two stray quotes also make a row short.
        ensure!(
            cells >= columns || !row.cells.iter().any(Cell::has_inner_quote),
            "its quotation marks do not pair up"
        );
        let is_footer =
            columns > 2 && (cells == 1 || (position.is_below_gap && cells * 2 <= columns));
        ensure!(
            row.width() <= columns && (!is_footer || is_sheet),
            "it has {}, but the header has {columns}",
            counted(cells.min(row.width().max(columns)), "cell", "cells")
        );
        let contents = row
            .cells
            .iter()
            .enumerate()
            .take(columns)
            .map(|(index, cell)| {
                // Trimming a key would let one user's record replace another's.
                let is_exact = self.layout.is_export || Some(index) == self.header.key_index;
                let text = if is_exact {
                    cell.text()
                } else {
                    cell.trimmed()
                };
                let (part, kind) = match literal(&text).filter(|_| !is_exact && !is_sheet) {
                    Some(literal) => (literal, Kind::Text),
                    None if !is_sheet => (unguarded(&text), Kind::Unknown),
                    None if cell.is_quoted() => (unguarded(&text), Kind::Text),
                    None => (&*text, Kind::Value),
                };
                let changed = (part.len() < text.len()).then(|| Cow::Owned(part.to_owned()));
                let text = changed.unwrap_or(text);
                (index, Content { text, kind })
            });
        Ok(contents.filter(|(_, cell)| !cell.text.is_empty()).collect())
    }

    /// The key is the text of its cell, also if the field is a number or a date.
    pub(super) fn id<'a>(&self, cells: &'a [(usize, Content<'_>)]) -> Option<&'a str> {
        let key = cells
            .iter()
            .find(|(index, _)| Some(*index) == self.header.key_index);
        key.map(|(_, cell)| &*cell.text)
    }
}

/// Fails if it is unknown where the row ends, because the next rows may then be parts of a cell.
fn next_row<'a>(buffer: &'a Buffer<'_>, delimiter: char) -> anyhow::Result<Row<'a>> {
    let (number, row) = (buffer.row(), Row::parse(buffer.text(), delimiter));
    ensure!(
        !row.cells.iter().any(Cell::is_unclosed),
        "a quotation mark in row {number} is never closed"
    );
    ensure!(
        row.text.len() <= MAX_ROW_BYTES,
        "row {number} has more than {MAX_ROW_BYTES} bytes"
    );
    Ok(row)
}

fn joined_rows(subject: &str) -> String {
    format!(
        "{subject} has lines in quotation marks that look like other rows. Remove the stray marks, \
         or add --multiline if the lines are one cell"
    )
}
