//! Reads the rows of a CSV file as cells under their header. An odd row affects no other row.

use std::{collections::VecDeque, io};

use encoding_rs::Encoding;
use grapevine_table::{
    Buffer, Hints, LINE_BREAKS, Layout, Row, UnclearDelimiter, declared_delimiter,
};

use super::{
    columns::{Column, ColumnMap, Columns},
    header::{FileStart, appended_header, has_person, is_header, is_marked_header, unknown_header},
    record::{MAX_CSV_COLUMNS, Record},
    values::is_phone_or_email,
};
use crate::{fields::element::Kind, vcard::line_reader::BOM};

/// Maximum number of bytes of one row.
pub(super) const MAX_CSV_ROW_BYTES: usize = 1_024 * 1_024;

/// The choices of a user for a CSV file.
#[derive(Debug, Default)]
pub struct CsvOptions {
    /// The charset of a file without a byte order mark.
    pub charset: Option<&'static Encoding>,
    /// The character between the cells.
    pub delimiter: Option<char>,
    /// The fields of columns whose headers are not known.
    pub map: ColumnMap,
}

/// The reason why a CSV file cannot be read at all. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCsv {
    /// The header is missing, or does not fit the column map.
    #[error("line 1, column 1: {0}")]
    Header(String),
    /// The file has more than one reading.
    #[error(transparent)]
    Delimiter(#[from] UnclearDelimiter),
}

/// A row that fits its header.
pub(super) struct TableRow {
    pub(super) number: u64,
    pub(super) cells: Vec<String>,
    /// The index of a cell that a person should check, and the reason.
    pub(super) warning: Option<(usize, &'static str)>,
}

pub(super) struct Table<'a> {
    buffer: Buffer<'a>,
    start: FileStart,
    first_columns: Columns,
    /// The columns under the latest header.
    pub(super) columns: Columns,
    pub(super) delimiter: char,
    /// The problems of skipped rows that were not returned yet.
    rejected: VecDeque<String>,
    /// The number of titles and further headers so far.
    pub(super) stray_lines: usize,
    /// Each line before this one is a row of its own, because it lies between two stray quotes.
    single_lines_until: u64,
    /// The row of an unclosed quote, if no row has followed it yet.
    unclosed_row: Option<u64>,
}

impl<'a> Table<'a> {
    /// Reads the header. The outer result fails only if the reader fails.
    pub(super) fn open(
        mut buffer: Buffer<'a>,
        options: &CsvOptions,
    ) -> io::Result<Result<Self, InvalidCsv>> {
        let map = &options.map;
        let hints = Hints {
            delimiter: options.delimiter,
            likely: None,
            is_header: &|row| is_header(&Record::new(row)),
        };
        let layout = match Layout::find(buffer.text(), hints) {
            Ok(layout) => layout,
            Err(error) => return Ok(Err(error.into())),
        };
        buffer.skip(layout.start)?;
        let invalid = |problem: &str| Ok(Err(InvalidCsv::Header(problem.to_owned())));
        // A list of people may lack a header, so its names and numbers show more than its shape.
        let Some(start) = FileStart::read(buffer.text(), layout.delimiter) else {
            return invalid("the file is empty: it needs at least a header");
        };
        let names = &start.header.cells;
        if names.len() > MAX_CSV_COLUMNS {
            return invalid(&format!(
                "the header has more than {MAX_CSV_COLUMNS} columns"
            ));
        }
        if let Some(name) = map.missing(names) {
            return invalid(&format!(
                "the column map names {name:?}, but the header has no such column"
            ));
        }
        let columns = Columns::new(names.clone(), &start.sample, map);
        for bytes in &start.row_bytes {
            buffer.consume(*bytes)?;
        }
        Ok(Ok(Self {
            buffer,
            first_columns: columns.clone(),
            columns,
            delimiter: start.header.delimiter,
            stray_lines: start.titles.len(),
            rejected: start.rejected.clone().into(),
            start,
            single_lines_until: 0,
            unclosed_row: None,
        }))
    }

    /// Returns the next row, or the reason why it is rejected; `None` at the end.
    pub(super) fn next(&mut self) -> io::Result<Option<Result<TableRow, String>>> {
        while self.rejected.is_empty() && !self.buffer.text().is_empty() {
            let number = self.buffer.row();
            let (record, warning) = self.next_record();
            let is_skipped = self.take_header(&record) || record.filled_cells() == 0;
            self.buffer.consume(record.bytes)?;
            if !is_skipped || record.bytes > MAX_CSV_ROW_BYTES {
                return Ok(Some(self.check(number, &record).map(|()| TableRow {
                    number,
                    cells: record.cells,
                    warning,
                })));
            }
        }
        Ok(self.rejected.pop_front().map(Err))
    }

    /// Returns the next record with its [`TableRow::warning`], but does not consume it.
    fn next_record(&mut self) -> (Record, Option<(usize, &'static str)>) {
        let text = self.buffer.text();
        let line = text.split(LINE_BREAKS).next().unwrap_or_default();
        if line.starts_with(BOM) && !line.contains(self.delimiter) && self.columns.names.len() > 1 {
            // An appended file without a header may have another delimiter too.
            let row = Record::sniff(line);
            if row.cells.len() == self.columns.names.len() {
                self.delimiter = row.delimiter;
            }
        }
        let is_single = self.buffer.row() < self.single_lines_until;
        let text = if is_single { line } else { text };
        let mut record = Record::parse(text, self.delimiter);
        let mut warning = None;
        if record.bytes > line.len() {
            let text = &text[..record.bytes];
            match classify_lines(&record, text, &self.columns.meanings) {
                Lines::OneRow => {}
                Lines::Doubtful(index) => {
                    warning = Some((index, "has lines that look like rows: check its quotes"));
                }
                Lines::SeveralRows => {
                    let line_breaks = text.matches('\n').count().max(text.matches('\r').count());
                    self.single_lines_until = self.buffer.row() + line_breaks as u64;
                    record = Record::parse(line, self.delimiter);
                }
            }
        }
        let is_too_wide = record.width() > self.columns.names.len();
        let text = &text[..record.bytes];
        if let Some(offset) = appended_header(text, &self.start.header_text, is_too_wide) {
            record = Record::parse(&text[..offset], self.delimiter);
        }
        let problem = "has a quote that is never closed: check the values of this row";
        let unclosed = record.unclosed_cell.map(|index| (index, problem));
        (record, unclosed.or(warning))
    }

    /// Returns true if `record` is the title or the header of an appended file.
    fn take_header(&mut self, record: &Record) -> bool {
        let is_title = self.start.titles.contains(&record.cells);
        if !is_title && (record.filled_cells() == 0 || has_person(record)) {
            return false;
        }
        let text = &self.buffer.text()[..record.bytes];
        // An appended file can have another delimiter. So if the number of cells does not fit, we
        // detect the delimiter again.
        let fits = record.cells.len() == self.columns.names.len().max(2);
        let header = if fits {
            record.clone()
        } else {
            Record::sniff(text)
        };
        let is_repeated = header.cells == self.start.header.cells;
        if !is_title && declared_delimiter(text.trim_start_matches(BOM)).is_none() {
            if !is_repeated && !is_header(&header) && !is_marked_header(text) {
                return false;
            }
            // A header without a known name may really be a person, so the import reports it.
            self.rejected
                .extend(unknown_header(&header).filter(|_| !is_repeated));
            self.delimiter = header.delimiter;
            self.columns = self.first_columns.for_header(header.cells);
        }
        self.stray_lines += 1;
        true
    }

    fn check(&mut self, number: u64, record: &Record) -> Result<(), String> {
        let columns = self.columns.names.len();
        let is_row = || record.cells.len() >= columns || is_person(record, &self.columns.meanings);
        if let Some(start) = self.unclosed_row.filter(|_| !is_row()) {
            return Err(format!(
                "row {number} seems to continue the unclosed quote in row {start}"
            ));
        }
        self.unclosed_row = record.unclosed_cell.map(|_| number);
        if record.bytes > MAX_CSV_ROW_BYTES {
            return Err(format!(
                "row {number} has more than {MAX_CSV_ROW_BYTES} bytes"
            ));
        }
        // Rows may be shorter than the header, because Outlook leaves out empty cells at the end.
        if record.width() > columns {
            let cells = record.cells.len();
            return Err(format!(
                "row {number} has {cells} columns, and the header has {columns}"
            ));
        }
        Ok(())
    }
}

/// The meaning of the lines of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lines {
    OneRow,
    /// One row, but the cell with this index may hold other people.
    Doubtful(usize),
    SeveralRows,
}

/// Decides whether `record`, which was read from the lines `text`, is really one row. It is
/// if it has the cells of its header, as RFC 4180 requires.
fn classify_lines(record: &Record, text: &str, columns: &[Option<Column>]) -> Lines {
    let parse = |line| Record::parse(line, record.delimiter);
    let is_full = |line| columns.len() > 1 && parse(line).cells.len() == columns.len();
    let mut lines = text.split(LINE_BREAKS);
    let first = lines.next().unwrap_or_default();
    // If two stray quotes have joined rows, the first and the last line each look like a whole row.
    let are_ends_full = is_full(first) && lines.next_back().is_some_and(is_full);
    let row = Row::parse(text.trim_start_matches(BOM), record.delimiter);
    let has_rows = row.may_be_joined(columns.len());
    let has_people = row
        .inner_rows()
        .any(|line| is_person(&parse(line), columns));
    let cell = record
        .cells
        .iter()
        .position(|cell| cell.contains(LINE_BREAKS));
    let column = cell.and_then(|index| columns.get(index)?.as_ref());
    // A value that identifies a person rarely has a line break, so such a cell is suspect.
    let expects_one_line = column.is_some_and(Column::identifies_person);
    let is_too_wide = record.width() > columns.len();
    let is_too_short = record.cells.len() < columns.len();
    // Only a record with the wrong number of cells is split. Any other record can be valid CSV, so
    // it is at most doubtful.
    if (is_too_wide && (has_people || are_ends_full))
        || (is_too_short && are_ends_full && (has_people || expects_one_line))
    {
        return Lines::SeveralRows;
    }
    cell.filter(|_| has_people || (are_ends_full && (has_rows || expects_one_line)))
        .map_or(Lines::OneRow, Lines::Doubtful)
}

/// Returns true if the row has a number or an e-mail address in a column for them.
fn is_person(row: &Record, columns: &[Option<Column>]) -> bool {
    row.cells.iter().zip(columns).any(|(cell, column)| {
        let is_number = cell.trim_matches('"').parse::<u32>().is_ok();
        matches!(column, Some(Column::Element(Kind::Phone | Kind::Email, ..)))
            && (is_number || is_phone_or_email(cell))
    })
}
