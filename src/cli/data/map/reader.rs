//! Reads the records of a file, one at a time.

use std::{
    collections::BTreeSet,
    fmt,
    fs::File,
    io::{BufRead as _, BufReader, Read},
};

use anyhow::{Context as _, bail, ensure};
use csv::{ReaderBuilder, StringRecord};
use grapevine_client::Fields;
use grapevine_model::check_exact_json;
use serde::{
    Deserializer as _,
    de::{self, SeqAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

use super::format::{Format, KEY_COLUMN};
use crate::terminal::{input::Input, printable};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// The CSV parser accepts a quotation mark that is never closed. A line after the file then becomes
/// a part of that cell, which shows the mistake.
const END_LINE: &[u8] = b"\n\0";

/// One record of a file.
pub(super) struct Row {
    /// The row of a table with its header, the line, or the position in an array. The first is 1.
    pub(super) number: u64,
    /// The size in the file.
    pub(super) bytes: usize,
    /// The fields, or why they cannot be read.
    pub(super) fields: anyhow::Result<Fields>,
}

/// Gets each row. An error ends the reading.
type Consumer<'a> = &'a mut dyn FnMut(Row) -> anyhow::Result<()>;

/// A file, and how to read it.
pub(super) struct RecordReader {
    pub(super) input: Input,
    /// Without it, the first character decides.
    pub(super) format: Option<Format>,
    /// The column of a table that has the keys.
    pub(super) key_column: Option<String>,
    /// The columns of a table that have text, whatever it looks like.
    pub(super) text_columns: Vec<String>,
}

impl RecordReader {
    /// Passes all rows to `consume`. It blocks.
    pub(super) fn read(&self, consume: Consumer<'_>) -> anyhow::Result<()> {
        let mut file = self.open()?;
        let detected = match file.fill_buf()?.trim_ascii_start().first() {
            Some(b'[') => Format::Json,
            Some(b'{') => Format::Jsonl,
            _ => Format::Csv,
        };
        match self.format.unwrap_or(detected) {
            Format::Csv => self.read_table(consume)?,
            Format::Json => {
                let mut json = serde_json::Deserializer::from_reader(file);
                json.deserialize_seq(ArrayVisitor(consume))?;
                json.end()?;
            }
            Format::Jsonl => {
                for (number, line) in (1..).zip(file.split(b'\n')) {
                    let line = line?;
                    if !line.trim_ascii().is_empty() {
                        consume(json_row(number, &line))?;
                    }
                }
            }
        }
        Ok(())
    }

    fn open(&self) -> anyhow::Result<BufReader<File>> {
        let mut file = self.input.open()?;
        if file.fill_buf()?.starts_with(BYTE_ORDER_MARK) {
            file.consume(BYTE_ORDER_MARK.len());
        }
        Ok(file)
    }

    /// The delimiter is the one that the first line has most often. `ending` is appended.
    fn open_table(&self, ending: &'static [u8]) -> anyhow::Result<csv::Reader<impl Read>> {
        let mut file = self.open()?;
        let header = file
            .fill_buf()?
            .split(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let delimiter = [b'\t', b';', b',']
            .into_iter()
            .max_by_key(|delimiter| header.split(|byte| byte == delimiter).count());
        Ok(ReaderBuilder::new()
            .delimiter(delimiter.unwrap_or(b','))
            .flexible(true)
            .from_reader(file.chain(ending)))
    }

    fn read_table(&self, consume: Consumer<'_>) -> anyhow::Result<()> {
        let columns = self.columns()?;
        for (number, cells) in (2..).zip(self.open_table(b"")?.byte_records()) {
            let cells = cells?;
            let bytes = cells.as_slice().len();
            let fields = StringRecord::from_byte_record(cells)
                .ok()
                .context("it is not UTF-8")
                .and_then(|cells| table_fields(&columns, &cells));
            consume(Row {
                number,
                bytes,
                fields,
            })?;
        }
        Ok(())
    }

    /// Reads the whole table to find the type of each column. So `10115` is a text if another
    /// postcode is `01067`.
    fn columns(&self) -> anyhow::Result<Vec<Column>> {
        let mut table = self.open_table(END_LINE)?;
        let mut names = BTreeSet::new();
        let mut columns = Vec::new();
        for name in table.headers()?.iter().map(str::to_owned) {
            ensure!(names.insert(name.clone()), "two columns are named {name:?}");
            let is_text = name == KEY_COLUMN || self.text_columns.contains(&name);
            columns.push(Column { name, is_text });
        }
        for name in self.text_columns.iter().chain(&self.key_column) {
            ensure!(
                names.contains(name),
                "there is no column {}; the columns are {names:?}",
                printable(name)
            );
        }
        for (number, cells) in (2_u64..).zip(table.byte_records()) {
            let cells = cells?;
            ensure!(
                !cells.as_slice().ends_with(END_LINE),
                "a quotation mark in row {number} is never closed"
            );
            if cells.len() != columns.len() || cells.as_slice() == END_LINE.trim_ascii() {
                continue;
            }
            for (column, cell) in columns.iter_mut().zip(&cells) {
                if !column.is_text && !cell.is_empty() {
                    // The keys `1.1` and `1.10` must stay different.
                    let is_key = self.key_column.as_ref() == Some(&column.name);
                    column.is_text =
                        typed_value(cell).is_none_or(|value| is_key && !value.is_u64());
                }
            }
        }
        Ok(columns)
    }
}

struct Column {
    name: String,
    is_text: bool,
}

/// Returns the number, boolean, null, array or object in a cell.
fn typed_value(cell: &[u8]) -> Option<Value> {
    let value: Value = serde_json::from_slice(cell).ok()?;
    // `12E3` is more often the code of an article than 12,000.
    let is_code = value.is_f64() && cell.iter().all(u8::is_ascii_alphanumeric);
    (!value.is_string() && !is_code && check_exact_json(cell).is_ok()).then_some(value)
}

fn table_fields(columns: &[Column], cells: &StringRecord) -> anyhow::Result<Fields> {
    ensure!(
        cells.len() == columns.len(),
        "it has {} cells, but the header has {}",
        cells.len(),
        columns.len()
    );
    let filled = columns
        .iter()
        .zip(cells)
        .filter(|(_, cell)| !cell.is_empty());
    let fields = filled.map(|(column, cell)| {
        let typed = if column.is_text {
            None
        } else {
            typed_value(cell.as_bytes())
        };
        (column.name.clone(), typed.unwrap_or_else(|| cell.into()))
    });
    Ok(fields.collect())
}

fn json_row(number: u64, text: &[u8]) -> Row {
    Row {
        number,
        bytes: text.len(),
        fields: json_fields(text),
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
struct ArrayVisitor<'a>(Consumer<'a>);

impl<'de> Visitor<'de> for ArrayVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of objects (for one object in each line, use --format jsonl)")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut number = 0;
        while let Some(item) = items.next_element::<Box<RawValue>>()? {
            number += 1;
            self.0(json_row(number, item.get().as_bytes())).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}
