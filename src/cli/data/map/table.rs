//! Reads a CSV file: once for the types of its columns, and once for its records.

use std::{
    collections::BTreeSet,
    io::{BufRead, Read as _},
};

use anyhow::{Context as _, bail, ensure};
use csv::{ByteRecord, ReaderBuilder};
use grapevine_client::Fields;

use super::{
    cell::{CellType, hashed_value, read_row},
    column::{Column, ColumnSurvey},
    format::{COMMON_DELIMITERS, delimiter_name},
    key::{KEY_COLUMN, RowId, from_file},
    reader::{Consumer, RecordReader, Row, Survey},
    schema_types::Schema,
};
use crate::terminal::counted;

/// The CSV parser accepts a quotation mark that is never closed. A line after the file then becomes
/// a part of that cell, which shows the mistake.
const END_LINE: &[u8] = b"\n\0";

/// A CSV file whose columns have their types.
pub(super) struct Table {
    columns: Vec<Column>,
}

impl Table {
    /// Reads the whole file. So `10115` is a text if another postcode is `01067`.
    pub(super) fn survey(reader: &RecordReader, survey: &mut Survey) -> anyhow::Result<Self> {
        check_header(reader.open()?, reader.delimiter)?;
        let key_column = reader.key_column();
        let mut names: Vec<String> = Vec::new();
        let mut key_index = None;
        let mut columns = Vec::new();
        // A schema also applies if the file has the rest of its prefix, in all keys.
        let mut schemas: Vec<&Schema> = reader.schemas.iter().flatten().collect();
        for_each_row(reader, &mut |number, cells| {
            if number == 1 {
                names = read_header(reader, cells)?;
                key_index = names.iter().position(|name| name == key_column);
                let column = |name: &String| ColumnSurvey::new(name.clone(), name == key_column);
                columns = names.iter().map(column).collect();
            } else if let Ok(texts) = read_cells(cells, names.len()) {
                let id = key_index.map_or("", |index| texts[index]);
                survey.rows_without_key += u64::from(id.is_empty() && reader.key.is_none());
                let key = format!("{}{id}", reader.prefix);
                schemas.retain(|schema| {
                    schema.prefix.matches(&reader.prefix) || schema.prefix.matches(&key)
                });
                for (column, text) in columns.iter_mut().zip(texts) {
                    column.add(number, text, reader.decimal_sign);
                }
            }
            Ok(())
        })?;
        if reader.schemas.is_none() {
            let note = "this access token may not read the schemas, so they give no types";
            survey.notes.push(note.to_owned());
        }
        let columns = columns.into_iter().zip(&names).map(|(column, name)| {
            if !column.is_unused() {
                survey.add_name(name);
            }
            let flag = reader.types.iter().rfind(|(column, _)| column == name);
            column.finish(
                flag.map(|flag| flag.1),
                &schemas,
                reader.delimiter,
                &mut survey.notes,
            )
        });
        Ok(Self {
            columns: columns.collect(),
        })
    }

    pub(super) fn read(&self, reader: &RecordReader, consume: Consumer<'_>) -> anyhow::Result<()> {
        for_each_row(reader, &mut |number, cells| {
            if number == 1 {
                return Ok(());
            }
            consume(Row {
                number,
                bytes: cells.as_slice().len(),
                record: self.record(reader, cells),
            })
        })
    }

    fn record(&self, reader: &RecordReader, cells: &ByteRecord) -> anyhow::Result<(RowId, Fields)> {
        let texts = read_cells(cells, self.columns.len())?;
        let mut filled: Vec<_> = self.columns.iter().zip(texts).collect();
        filled.retain(|(_, text)| !text.is_empty());
        let unnamed = filled.iter().filter(|(column, _)| column.name.is_empty());
        ensure!(
            unnamed.count() <= 1,
            "it has cells in several columns without a name"
        );
        let key_column = reader.key_column();
        // The key is the text of its cell, also if the field is a number.
        let id = if let Some((_, id)) = filled.iter().find(|(column, _)| column.name == key_column)
        {
            RowId::Text((*id).to_owned())
        } else {
            let values = filled
                .iter()
                .map(|(column, text)| (column.name.clone(), hashed_value(text)));
            RowId::new(reader.key.as_deref(), &values.collect())?
        };
        let mut record = Fields::new();
        for (Column { name, cell_type }, text) in filled {
            let value = cell_type
                .parse(text, reader.decimal_sign)
                .with_context(|| {
                    format!(
                        "the column {name:?} has the type {cell_type}, but its cell is {text:?}"
                    )
                })?;
            record.insert(name.clone(), value);
        }
        Ok((id, from_file(key_column, record)))
    }
}

/// Passes each row with its number to `visit`. The header is row 1.
fn for_each_row(
    reader: &RecordReader,
    visit: &mut dyn FnMut(u64, &ByteRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let table = ReaderBuilder::new()
        .delimiter(reader.delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(reader.open()?.chain(END_LINE));
    let mut rows = (1..).zip(table.into_byte_records()).peekable();
    while let Some((number, cells)) = rows.next() {
        let cells = cells?;
        // Only the last row can be our own line. A user can store the same text in any cell.
        if rows.peek().is_some() {
            // A spreadsheet writes an empty row as its delimiters.
            if number == 1 || !cells.as_slice().is_empty() {
                visit(number, &cells)?;
            }
        } else {
            ensure!(
                cells.as_slice() == END_LINE.trim_ascii(),
                "a quotation mark in row {number} is never closed"
            );
        }
    }
    Ok(())
}

/// Refuses a header with another delimiter outside of quotes. Such a file has two readings, and the
/// wrong one moves values into other columns.
fn check_header(file: impl BufRead, delimiter: u8) -> anyhow::Result<()> {
    let mut is_quoted = false;
    // As in the parser, a quotation mark in the middle of a cell is an ordinary character.
    let mut may_open = true;
    let is_line_break = |byte: &u8| b"\r\n".contains(byte);
    let bytes = file.bytes();
    for byte in bytes.skip_while(|byte| byte.as_ref().is_ok_and(is_line_break)) {
        let byte = byte?;
        if is_quoted {
            // `may_open` stays true, so the second mark of `""` opens the quotes again.
            is_quoted = byte != b'"';
        } else if byte == b'"' && may_open {
            is_quoted = true;
        } else if is_line_break(&byte) {
            break;
        } else if byte != delimiter && COMMON_DELIMITERS.contains(&byte) {
            let found = delimiter_name(byte);
            bail!(
                "the header has {found} outside of quotes, but the delimiter is {}. If {found} \
                 separates the columns, add --delimiter {found}; otherwise put that name in quotes",
                delimiter_name(delimiter)
            );
        } else {
            may_open = byte == delimiter;
        }
    }
    Ok(())
}

fn read_header(reader: &RecordReader, cells: &ByteRecord) -> anyhow::Result<Vec<String>> {
    let names = read_row(cells).context("cannot read the header")?;
    let mut unique = BTreeSet::new();
    for name in &names {
        // A spreadsheet also writes the empty columns that have a format.
        ensure!(
            unique.insert(*name) || name.is_empty(),
            "two columns are named {name:?}"
        );
    }
    for name in reader.types.iter().map(|(name, _)| name).chain(&reader.key) {
        ensure!(
            unique.contains(name.as_str()),
            "there is no column {name:?}; the columns are {names:?}"
        );
    }
    let is_typed_key = |(name, cell_type): &(String, CellType)| {
        name == KEY_COLUMN && name == reader.key_column() && *cell_type != CellType::Text
    };
    ensure!(
        !reader.types.iter().any(is_typed_key),
        "the column {KEY_COLUMN} has the keys, which are always text"
    );
    Ok(names.into_iter().map(str::to_owned).collect())
}

fn read_cells(cells: &ByteRecord, columns: usize) -> anyhow::Result<Vec<&str>> {
    ensure!(
        cells.len() == columns,
        "it has {}, but the header has {columns}",
        counted(cells.len(), "cell", "cells")
    );
    read_row(cells)
}
