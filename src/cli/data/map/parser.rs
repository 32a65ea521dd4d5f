//! Finds the format of a file, and reads its records one at a time.

use anyhow::ensure;

use super::{
    format::Format,
    json::{self, JsonForm},
    reader::{Consumer, RecordReader, Survey},
    table::Table,
};

/// A format, with all that is needed to read it. Its methods block.
pub(super) enum Parser {
    Table(Table),
    Json(JsonForm),
}

impl Parser {
    /// Reads the whole file once. So a damaged file is refused before a part of it is stored.
    pub(super) fn survey(reader: &RecordReader) -> anyhow::Result<(Self, Survey)> {
        let mut survey = Survey::default();
        let is_table = match reader.format {
            Some(format) => format == Format::Csv,
            None => !json::is_json(reader)?,
        };
        if is_table || reader.file.sheet.is_some() {
            return Ok((Self::Table(Table::survey(reader, &mut survey)?), survey));
        }
        let has_table_flag = !reader.types.is_empty()
            || reader.file.delimiter.is_some()
            || reader.decimal_sign.is_some()
            || reader.day_order.is_some();
        ensure!(
            !has_table_flag,
            "the flags for delimiters, numbers, dates and types are only for tables, and this is JSON"
        );
        Ok((Self::Json(JsonForm::survey(reader, &mut survey)?), survey))
    }

    /// Passes all rows to `consume`.
    pub(super) fn read(&self, reader: &RecordReader, consume: Consumer<'_>) -> anyhow::Result<()> {
        match self {
            Self::Table(table) => table.read(reader, consume),
            Self::Json(form) => form.read(reader, consume),
        }
    }
}
