//! Reads the rows of a checked CSV file.

use std::io::{self, BufRead};

use csv::{ByteRecord, Reader, ReaderBuilder};
use encoding_rs::{Encoding, UTF_8};

use super::{
    check::{CsvShape, InvalidCsv, MAX_CSV_COLUMNS, invalid},
    columns::{Column, ColumnMap},
    days::DayOrder,
    formula::unguarded,
    row::Row,
};
use crate::{
    element::Kind,
    identity::CardText,
    vcard::{Card, RejectedCard, decoder::decoded},
};

/// Reads a CSV file of any length, row by row.
pub struct RowReader<'a> {
    rows: Reader<Box<dyn BufRead + Send + 'a>>,
    header: Vec<String>,
    columns: Vec<Option<Column>>,
    /// The declared charset of the file, unless it is UTF-8.
    charset: Option<&'static Encoding>,
}

impl<'a> RowReader<'a> {
    /// Converts `reader` to UTF-8 from the declared charset, or from the one that a byte order mark
    /// names.
    #[must_use]
    pub fn decoded(
        reader: impl BufRead + Send + 'a,
        charset: Option<&'static Encoding>,
    ) -> Box<dyn BufRead + Send + 'a> {
        decoded(reader, charset, |encoding| encoding != UTF_8).0
    }

    /// Reads the header. An error of `reader` is reported as an error in the file.
    pub fn new(
        reader: Box<dyn BufRead + Send + 'a>,
        shape: CsvShape,
        map: &ColumnMap,
    ) -> Result<Self, InvalidCsv> {
        let mut rows = ReaderBuilder::new()
            .delimiter(shape.delimiter)
            .has_headers(false)
            .flexible(true)
            .from_reader(reader);
        let mut record = ByteRecord::new();
        for _ in 0..=usize::from(shape.has_sep_line) {
            let read = rows.read_byte_record(&mut record);
            read.map_err(|error| invalid((1, 1), error.to_string()))?;
        }
        if record.len() > MAX_CSV_COLUMNS {
            let detail = format!("the header has more than {MAX_CSV_COLUMNS} columns");
            return Err(invalid((1, 1), detail));
        }
        let texts = record.iter().map(|name| core::str::from_utf8(name));
        let header: Result<Vec<String>, _> = texts.map(|text| text.map(str::to_owned)).collect();
        let detail = "the header is not UTF-8: declare the charset of the file";
        let header = header.map_err(|_| invalid((1, 1), detail))?;
        if let Some(missing) = map.missing(&header) {
            let detail =
                format!("the column map names {missing:?}, but the header has no such column");
            return Err(invalid((1, 1), detail));
        }
        let columns = map.columns(&header);
        if !columns.iter().flatten().any(identifies_person) {
            let detail = "the header needs a column with a name, an organization, an e-mail address or a phone number: \
                          rename a column, or send a column map";
            return Err(invalid((1, 1), detail));
        }
        Ok(Self {
            rows,
            header,
            columns,
            charset: None,
        })
    }

    /// Reads all rows to find the order of day and month in birthdays. Returns `None` if no row
    /// shows it, or if the rows disagree.
    pub fn day_order(mut self) -> io::Result<Option<DayOrder>> {
        let is_birthday = |column: &Option<Column>| matches!(column, Some(Column::Birthday(None)));
        let Some(index) = self.columns.iter().position(is_birthday) else {
            return Ok(None);
        };
        let mut record = ByteRecord::new();
        let mut found = None;
        while self.rows.read_byte_record(&mut record)? {
            let cell = record.get(index).map(core::str::from_utf8);
            let Some(order) = cell.and_then(Result::ok).and_then(DayOrder::detect) else {
                continue;
            };
            if found.is_some_and(|found| found != order) {
                return Ok(None);
            }
            found = Some(order);
        }
        Ok(found)
    }

    /// Sets the declared charset of the file, and the order that [`Self::day_order`] found.
    #[must_use]
    pub fn with(mut self, charset: Option<&'static Encoding>, days: Option<DayOrder>) -> Self {
        self.charset = charset.filter(|charset| *charset != UTF_8);
        for column in &mut self.columns {
            if let Some(Column::Birthday(order)) = column {
                *order = order.or(days);
            }
        }
        self
    }

    /// The columns whose meaning is unknown. They are not imported.
    pub fn ignored_columns(&self) -> impl Iterator<Item = &str> {
        let columns = self.header.iter().zip(&self.columns);
        columns
            .filter(|(_, column)| column.is_none())
            .map(|(name, _)| name.as_str())
    }

    /// Returns the next row, or the reason why it is rejected; `None` at the end. The outer result
    /// fails only if the reader fails.
    pub fn next_card(&mut self) -> io::Result<Option<Result<Card, RejectedCard>>> {
        let mut record = ByteRecord::new();
        // Spreadsheets write empty rows. Skip them.
        while record.iter().all(<[u8]>::is_empty) {
            if !self.rows.read_byte_record(&mut record)? {
                return Ok(None);
            }
        }
        let line = record.position().map_or(0, csv::Position::line);
        Ok(Some(self.row(line, &record)))
    }

    fn row(&self, line: u64, record: &ByteRecord) -> Result<Card, RejectedCard> {
        let refused = |problem: String| RejectedCard::new(problem, Vec::new());
        // Rows may be shorter than the header, because Outlook leaves out empty cells at the end.
        let mut beyond = record.iter().skip(self.header.len());
        if beyond.any(|cell| !cell.is_empty()) {
            return Err(refused(format!(
                "line {line} has {} columns, and the header has {}",
                record.len(),
                self.header.len()
            )));
        }
        let mut row = Row::default();
        let mut cells = CardText::default();
        for (index, (name, cell)) in self.header.iter().zip(record).enumerate() {
            let text = core::str::from_utf8(cell).map_err(|_| {
                let column = index + 1;
                refused(format!(
                    "line {line}, column {column} ({name}) is not UTF-8: declare the charset of the file"
                ))
            })?;
            let text = unguarded(text.trim());
            if text.is_empty() {
                continue;
            }
            self.add_cell(&mut cells, name, text);
            if let Some(column) = &self.columns[index] {
                row.take(name, column, text);
            }
        }
        row.finish(line, cells)
    }

    /// Adds a cell to the identity of the row: as it was read, and in the declared charset of the
    /// file.
    fn add_cell(&self, cells: &mut CardText, name: &str, text: &str) {
        let parts = [name.as_bytes(), text.as_bytes()];
        let written = self.charset.map(|charset| {
            let (name, ..) = charset.encode(name);
            (name, charset.encode(text).0)
        });
        let written = written.as_ref().map(|(name, text)| [&name[..], &text[..]]);
        cells.add(&parts, written.as_ref());
    }
}

fn identifies_person(column: &Column) -> bool {
    match column {
        Column::NamePart(_) | Column::Element(Kind::Phone | Kind::Email, ..) => true,
        Column::Scalar(field) => ["name", "organization"].contains(field),
        Column::Id
        | Column::Address(..)
        | Column::Birthday(_)
        | Column::BirthdayPart(_)
        | Column::Groups
        | Column::Element(Kind::Url | Kind::Address, ..)
        | Column::Label(..) => false,
    }
}
