//! How a value becomes a cell of a table, and how a cell becomes a value.

use std::{
    borrow::Cow,
    fmt,
    io::{self, Write},
};

use clap::ValueEnum;
use grapevine_model::{check_exact_json, map::FieldValue};
use grapevine_table::{Cell, DELIMITERS};
use grapevine_util::formula::{guarded, unguarded};
use serde_json::Value;

use super::{
    date::{self, DayOrder},
    number::{self, DecimalSign},
};

/// Returns the text of a value in a table.
pub(super) fn cell_text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Null => "".into(),
        Value::String(text) => text.into(),
        value => value.to_string().into(),
    }
}

/// Like [`cell_text`], but a number may get a decimal comma.
pub(super) fn localized_text(value: &Value, has_comma: bool) -> Cow<'_, str> {
    match value {
        Value::Number(number) if has_comma => number.to_string().replace('.', ",").into(),
        _ => cell_text(value),
    }
}

/// Writes one row. No text can end its cell early, lose its spaces, or run in a spreadsheet.
pub(super) fn write_row(
    out: &mut dyn Write,
    delimiter: char,
    texts: impl Iterator<Item = impl AsRef<str>>,
) -> io::Result<()> {
    // A reader may expect another delimiter than ours.
    let needs_quotes = |c| DELIMITERS.contains(&c) || matches!(c, '"' | '\r' | '\n');
    for (index, text) in texts.enumerate() {
        if index > 0 {
            out.write_all(delimiter.encode_utf8(&mut [0; 4]).as_bytes())?;
        }
        let cell = guarded(text.as_ref());
        if cell.contains(needs_quotes) || cell.trim().len() < cell.len() {
            write!(out, "\"{}\"", cell.replace('"', "\"\""))?;
        } else {
            out.write_all(cell.as_bytes())?;
        }
    }
    out.write_all(b"\n")
}

/// The rules by which the text of a cell is read.
#[derive(Clone, Copy, Default)]
pub(super) struct Notation {
    pub(super) decimal_sign: Option<DecimalSign>,
    pub(super) day_order: Option<DayOrder>,
    /// An export writes each number in one way, and dates as the texts that they are. So any other
    /// form was a text.
    pub(super) is_export: bool,
}

/// The type of all cells of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum CellType {
    Text,
    Number,
    Date,
    Boolean,
    Json,
}

impl CellType {
    /// The default rule: returns the type that `text` can have without a loss.
    pub(super) fn infer(text: &str, notation: Notation) -> Self {
        let has_comma = notation.decimal_sign == Some(DecimalSign::Comma);
        let is_written =
            |c: char| c.is_ascii_digit() || "+-.eE".contains(c) || (c == ',' && has_comma);
        let sign = notation.decimal_sign;
        let sign = sign.or(notation.is_export.then_some(DecimalSign::Point));
        if (!notation.is_export || (text.chars().all(is_written) && !text.ends_with('-')))
            && number::parse(text, sign).is_some_and(|number| number::is_lossless(text, &number))
        {
            Self::Number
        } else if parse_boolean(text).is_some() {
            Self::Boolean
        } else if (text == "null" || text.starts_with(['[', '{'])) && parse_json(text).is_some() {
            Self::Json
        } else if !notation.is_export && date::parse(text, notation.day_order).is_some() {
            Self::Date
        } else {
            Self::Text
        }
    }

    /// Returns `None` if `text` is no value of this type.
    pub(super) fn parse(self, text: &str, notation: Notation) -> Option<Value> {
        match self {
            Self::Text => Some(text.into()),
            Self::Number => number::parse(text.trim(), notation.decimal_sign).map(Value::Number),
            Self::Date => date::parse(text.trim(), notation.day_order).map(Value::String),
            Self::Boolean => parse_boolean(text.trim()).map(Value::Bool),
            // JSON would read the thousands of `1.250` as a fraction.
            Self::Json
                if notation.decimal_sign == Some(DecimalSign::Comma)
                    && Self::infer(text, notation) == Self::Number =>
            {
                Self::Number.parse(text, notation)
            }
            Self::Json => parse_json(text)
                .or_else(|| Self::Number.parse(text, notation))
                .or_else(|| Self::Boolean.parse(text, notation)),
        }
    }
}

impl fmt::Display for CellType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        formatter.write_str(value.get_name())
    }
}

/// Returns the text of a cell or a name in the hash of a row without a key. It must stay the same
/// in all versions, or a second import of a file would make duplicates. So it keeps all spaces, and
/// a quote counts only as the first character and up to its first partner.
pub(super) fn hashed_text(cell: &Cell<'_>) -> String {
    let Some(inner) = cell.raw.strip_prefix('"') else {
        return unguarded(cell.raw).to_owned();
    };
    let end = inner.replace("\"\"", "  ").find('"').unwrap_or(inner.len());
    let rest = inner.get(end + 1..).unwrap_or_default();
    unguarded(&(inner[..end].replace("\"\"", "\"") + rest)).to_owned()
}

/// Returns the value of a cell in that hash. It does not depend on the type of the column, which a
/// new row or a flag can change.
pub(super) fn hashed_value(text: String) -> Value {
    let is_code = |value: &Value| value.as_number().is_some_and(|n| number::is_code(&text, n));
    let value = parse_json(&text).filter(|value| !value.is_string() && !is_code(value));
    value.unwrap_or(Value::String(text))
}

/// Returns only what a node can store.
fn parse_json(text: &str) -> Option<Value> {
    let value: Value = serde_json::from_str(text).ok()?;
    check_exact_json(text.as_bytes()).ok()?;
    FieldValue::from_json(FieldValue::escape(value.clone())).ok()?;
    Some(value)
}

/// Spreadsheets write `TRUE`.
fn parse_boolean(text: &str) -> Option<bool> {
    let is = |word| text.eq_ignore_ascii_case(word);
    (is("true") || is("false")).then(|| is("true"))
}
