//! Reads the records of a file, one at a time.

use std::{
    collections::BTreeSet,
    fmt,
    fs::File,
    io::{BufRead as _, BufReader},
};

use anyhow::{Context as _, bail, ensure};
use grapevine_client::Fields;
use grapevine_model::check_exact_json;
use serde::{
    Deserializer as _,
    de::{self, SeqAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

use super::{
    cell::CellType,
    format::{BYTE_ORDER_MARK, DecimalSign, Format},
    key::{KEY_COLUMN, RowId, field_name, from_file},
    schema_types::Schema,
    table::Table,
};
use crate::terminal::{counted, input::Input};

/// Maximum number of warnings about the names of fields.
const MAX_NAME_WARNINGS: usize = 20;

/// One record of a file.
pub(super) struct Row {
    /// The row of a table with its header, the line, or the position in an array. The first is 1.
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

/// A format, with all that is needed to read it.
pub(super) enum Parser {
    Csv(Table),
    Json,
    Jsonl,
}

/// A file, and how to read it. Its methods block.
pub(super) struct RecordReader {
    pub(super) input: Input,
    /// Without it, the first character decides.
    pub(super) format: Option<Format>,
    pub(super) delimiter: u8,
    pub(super) decimal_sign: DecimalSign,
    pub(super) prefix: String,
    /// The value of `--key`.
    pub(super) key: Option<String>,
    /// The values of `--type`.
    pub(super) types: Vec<(String, CellType)>,
    /// `None` if the access token may not read them.
    pub(super) schemas: Option<Vec<Schema>>,
}

impl RecordReader {
    /// Reads the whole file once. So a damaged file is refused before a part of it is stored.
    pub(super) fn survey(&self) -> anyhow::Result<(Parser, Survey)> {
        let detected = match self.open()?.fill_buf()?.trim_ascii_start().first() {
            Some(b'[') => Format::Json,
            Some(b'{') => Format::Jsonl,
            _ => Format::Csv,
        };
        let mut survey = Survey::default();
        let parser = match self.format.unwrap_or(detected) {
            Format::Csv => return Ok((Parser::Csv(Table::survey(self, &mut survey)?), survey)),
            Format::Json => Parser::Json,
            Format::Jsonl => Parser::Jsonl,
        };
        ensure!(
            self.types.is_empty(),
            "--type is only for CSV, because JSON has its own types"
        );
        self.read(&parser, &mut |row| {
            if let Ok((id, fields)) = row.record {
                survey.rows_without_key += u64::from(matches!(id, RowId::Hash(_)));
                for name in fields.keys() {
                    survey.add_name(name);
                }
            }
            Ok(())
        })?;
        Ok((parser, survey))
    }

    /// Passes all rows to `consume`.
    pub(super) fn read(&self, parser: &Parser, consume: Consumer<'_>) -> anyhow::Result<()> {
        match parser {
            Parser::Csv(table) => table.read(self, consume)?,
            Parser::Json => {
                let mut json = serde_json::Deserializer::from_reader(self.open()?);
                json.deserialize_seq(ArrayVisitor(self, consume))?;
                json.end()?;
            }
            Parser::Jsonl => {
                for (number, line) in (1..).zip(self.open()?.split(b'\n')) {
                    let line = line?;
                    if !line.trim_ascii().is_empty() {
                        consume(self.json_row(number, &line))?;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn key_column(&self) -> &str {
        self.key.as_deref().unwrap_or(KEY_COLUMN)
    }

    pub(super) fn open(&self) -> anyhow::Result<BufReader<File>> {
        let mut file = self.input.open()?;
        if file.fill_buf()?.starts_with(BYTE_ORDER_MARK) {
            file.consume(BYTE_ORDER_MARK.len());
        }
        Ok(file)
    }

    fn json_row(&self, number: u64, text: &[u8]) -> Row {
        let record = json_fields(text).and_then(|record| {
            let id = RowId::new(self.key.as_deref(), &record)?;
            Ok((id, from_file(self.key_column(), record)))
        });
        Row {
            number,
            bytes: text.len(),
            record,
        }
    }
}

fn json_fields(text: &[u8]) -> anyhow::Result<Fields> {
    let Value::Object(fields) = serde_json::from_slice(text).context("it is not JSON")? else {
        bail!("it is not a JSON object");
    };
    check_exact_json(text)?;
    Ok(fields)
}

/// Passes on the items of an array while it is parsed.
struct ArrayVisitor<'a>(&'a RecordReader, Consumer<'a>);

impl<'de> Visitor<'de> for ArrayVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of objects (for one object in each line, use --format jsonl)")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut number = 0;
        while let Some(item) = items.next_element::<Box<RawValue>>()? {
            number += 1;
            let row = self.0.json_row(number, item.get().as_bytes());
            self.1(row).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}
