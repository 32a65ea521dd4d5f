//! Reads a CSV file as cards.

use std::io;

use encoding_rs::{Encoding, WINDOWS_1258};
use grapevine_api::{ImportColumn, ImportFile, ImportFileFormat};
use grapevine_table::{Buffer, Decoded};

use super::{
    columns::{Column, MENU_FIELDS},
    days::DayOrder,
    formula::{literal, unguarded},
    record::MAX_CSV_COLUMNS,
    returned,
    row::Row,
    table::{CsvOptions, InvalidCsv, MAX_CSV_ROW_BYTES, Table, TableRow},
    values::{split_emails, split_phones},
};
use crate::{
    excerpt::excerpt,
    fields::element::Kind,
    identity::{CardText, damage::is_calculated},
    search::fold::composed,
    vcard::{Card, RejectedCard},
};

/// Maximum number of characters of the example of a column.
const MAX_EXAMPLE_CHARS: usize = 80;

/// Reads a CSV file of any length, row by row.
pub struct RowReader<'a> {
    table: Table<'a>,
    charset: &'static Encoding,
    survey: Survey,
    /// True if no row is imported, because the names are missing or in an unknown column.
    lacks_names: bool,
}

/// The facts about a file that only all of its rows show.
struct Survey {
    /// The columns of the first header.
    columns: Vec<ImportColumn>,
    ignored_columns: Vec<String>,
    /// The orders of day and month that birthdays have.
    day_orders: Vec<DayOrder>,
    /// True if a row has a name, or is from our export and so belongs to a contact with one.
    has_names: bool,
}

impl<'a> RowReader<'a> {
    /// Reads the whole file once, and finds its columns. `open` opens the file from its beginning
    /// each time. The outer result fails if a reader fails, or if the bytes do not fit the charset.
    pub fn open<R: io::BufRead + Send + 'a>(
        mut open: impl FnMut() -> io::Result<R>,
        options: &CsvOptions,
    ) -> io::Result<Result<Self, InvalidCsv>> {
        let charset = Decoded::new(open()?, options.charset)?.charset();
        let mut open_table = || {
            let text = Decoded::new(open()?, options.charset)?;
            Table::open(Buffer::new(text, MAX_CSV_ROW_BYTES)?, options)
        };
        let survey = match open_table()? {
            Ok(table) => Survey::read(table)?,
            Err(error) => return Ok(Err(error)),
        };
        Ok(open_table()?.map(|table| Self {
            table,
            charset,
            lacks_names: !survey.has_names && !options.map.covers(&survey.columns),
            survey,
        }))
    }

    /// Fails if the file has no names, unless the client has mapped all its columns.
    pub fn check_columns(&self) -> Result<(), InvalidCsv> {
        let mut columns = self.table.columns.meanings.iter().flatten();
        if !self.lacks_names && (self.survey.has_names || columns.any(Column::identifies_person)) {
            return Ok(());
        }
        let describe = |(position, column): (usize, &ImportColumn)| {
            let example = column.example.as_ref()?;
            let name = format!("#{position} {}", column.header);
            Some(format!("{} ({example})", name.trim_end()))
        };
        let columns: Vec<_> = (1..)
            .zip(&self.survey.columns)
            .filter_map(describe)
            .collect();
        Err(InvalidCsv::Header(format!(
            "found no names, so nothing was imported: the header needs a column with a name or an \
             organization. Rename a column, or give a column map such as '#1=name;#2=phone'. To \
             import contacts without names, map every column. The columns with values are: [{}]",
            excerpt(&columns)
        )))
    }

    /// Describes how the file is read.
    #[must_use]
    pub fn file(&self) -> ImportFile {
        let mut fields: Vec<String> = MENU_FIELDS.split(' ').map(str::to_owned).collect();
        for field in self.survey.columns.iter().flat_map(|column| &column.field) {
            if !fields.contains(field) {
                fields.push(field.clone());
            }
        }
        ImportFile {
            format: ImportFileFormat::Csv,
            charset: self.charset.name().to_owned(),
            delimiter: Some(self.table.delimiter.into()),
            columns: self.survey.columns.clone(),
            fields,
        }
    }

    /// The columns that are not imported.
    #[must_use]
    pub fn ignored_columns(&self) -> &[String] {
        &self.survey.ignored_columns
    }

    /// The number of titles and further headers so far.
    #[must_use]
    pub const fn stray_lines(&self) -> usize {
        self.table.stray_lines
    }

    /// Returns the next row, or the reason why it is rejected; `None` at the end. The outer result
    /// fails only if the reader fails.
    pub fn next_card(&mut self) -> io::Result<Option<Result<Card, RejectedCard>>> {
        Ok(self.table.next()?.map(|row| match row {
            Ok(row) => self.card(&row),
            Err(problem) => Err(RejectedCard::new(problem, Vec::new())),
        }))
    }

    fn card(&self, record: &TableRow) -> Result<Card, RejectedCard> {
        let columns = &self.table.columns;
        if self.lacks_names {
            let problem = format!(
                "row {} has no column with a name: {}",
                record.number,
                excerpt(&record.cells)
            );
            return Err(RejectedCard::new(problem, Vec::new()));
        }
        let language = columns.language;
        let is_export = columns.meanings.contains(&Some(Column::Exported));
        let mut row = Row::default();
        let mut cells = CardText::default();
        let mut exported = None;
        for (index, (column, cell)) in columns.meanings.iter().zip(&record.cells).enumerate() {
            let text = cell_text(cell);
            if text.is_empty() {
                continue;
            }
            let name = &*columns.name(index);
            let before = cells;
            self.add_cell(&mut cells, name, unguarded(cell));
            if *column == Some(Column::Id) {
                cells.mark_id(before);
            }
            match (column, &self.survey.day_orders[..]) {
                // `03/04` can be March or April. If the birthdays of the file show only one order,
                // we use that order. If they show none, the language decides.
                (Some(Column::Birthday(None)), [order]) => {
                    row.take(name, &Column::Birthday(Some(*order)), text);
                }
                (Some(Column::Birthday(None)), []) if language.is_day_first() => {
                    row.take(name, &Column::Birthday(Some(DayOrder::DayFirst)), text);
                }
                (Some(column @ Column::Element(Kind::Phone, ..)), _) if !is_export => {
                    // A spreadsheet treats a phone as a number. The form `4.9E+11` has lost digits
                    // for good, but a lost leading zero can be restored.
                    if text.contains("E+") && is_calculated(text) {
                        row.reject(name, returned::calculated_problem(text));
                    } else if language.has_lost_zero(text) {
                        row.take(name, column, &format!("0{text}"));
                    } else {
                        row.take(name, column, &split_phones(text));
                    }
                }
                (Some(column @ Column::Element(Kind::Email, ..)), _) if !is_export => {
                    row.take(name, column, &split_emails(&composed(text.to_owned())));
                }
                _ if columns.ambiguous_title == Some(index) => {
                    row.take(name, &Column::for_title(text), text);
                }
                (Some(Column::Exported), _) => exported = Some(text),
                // This charset has most Vietnamese accents only as separate characters.
                (Some(column), _) if self.charset == WINDOWS_1258 => {
                    row.take(name, column, &composed(text.to_owned()));
                }
                (Some(column), _) => row.take(name, column, text),
                (None, _) => {}
            }
        }
        if let Some((index, problem)) = record.warning {
            row.warn(&columns.name(index), problem);
        }
        if let Some(part) = columns.missing_name_part {
            row.use_name_as_part(part);
        }
        if language.is_family_first() {
            row.put_family_first();
        }
        let mut card = row
            .finish(record.number, cells)
            .map_err(|card| RejectedCard {
                problem: format!("{}: {}", card.problem, excerpt(&record.cells)),
                ..card
            })?;
        returned::complete(&mut card, &columns.names, &columns.meanings, exported);
        Ok(card)
    }

    /// Adds a cell to the identity of the row: as it was read, and as the file has it.
    fn add_cell(&self, cells: &mut CardText, name: &str, text: &str) {
        let parts = [name.as_bytes(), text.as_bytes()];
        let [name, text] = [name, text].map(|text| self.charset.encode(text).0);
        let written = [&*name, &*text];
        cells.add(&parts, (written != parts).then_some(&written));
    }
}

impl Survey {
    fn read(mut table: Table<'_>) -> io::Result<Self> {
        let mut survey = Self {
            columns: table.columns.describe(),
            ignored_columns: Vec::new(),
            day_orders: Vec::new(),
            has_names: false,
        };
        for column in &survey.columns {
            if column.field.is_none() && !column.header.is_empty() {
                survey.ignored_columns.push(column.header.clone());
            }
        }
        while let Some(row) = table.next()? {
            for (index, cell) in row.iter().flat_map(|row| &row.cells).enumerate() {
                if !cell.is_empty() {
                    survey.add_cell(&table, index, cell_text(cell));
                }
            }
        }
        Ok(survey)
    }

    fn add_cell(&mut self, table: &Table<'_>, index: usize, text: &str) {
        let columns = &table.columns;
        let column = self.columns.get_mut(index);
        let column = column.filter(|column| column.header == columns.names[index]);
        if let Some(column) = column {
            column
                .example
                .get_or_insert_with(|| text.chars().take(MAX_EXAMPLE_CHARS).collect());
        }
        match &columns.meanings[index] {
            Some(Column::Birthday(None)) => {
                let order = DayOrder::detect(text).filter(|order| !self.day_orders.contains(order));
                self.day_orders.extend(order);
            }
            Some(column) => self.has_names |= column.is_name() || *column == Column::Exported,
            None => {
                let name = columns.name(index).into_owned();
                let ignored = &mut self.ignored_columns;
                if ignored.len() < MAX_CSV_COLUMNS && !ignored.contains(&name) {
                    ignored.push(name);
                }
            }
        }
    }
}

fn cell_text(cell: &str) -> &str {
    literal(cell).unwrap_or_else(|| unguarded(cell))
}
