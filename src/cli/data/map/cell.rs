//! How a value becomes a cell of a CSV file, and how a cell becomes a value.
//!
//! Values, field names and keys all pass through [`write_row`] and [`read_row`].

use std::{
    fmt,
    io::{self, Write},
};

use anyhow::Context as _;
use clap::ValueEnum;
use csv::ByteRecord;
use grapevine_model::{check_exact_json, map::FieldValue};
use grapevine_util::formula::{guarded, unguarded};
use serde_json::{Number, Value};

use super::format::{COMMON_DELIMITERS, DecimalSign};

/// After a `+`, this many digits are a phone number.
const MIN_PHONE_DIGITS: usize = 7;

/// Returns the text of a value in a table.
pub(super) fn cell_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}

/// Like [`cell_text`], but a number gets this decimal sign.
pub(super) fn localized_text(value: &Value, sign: DecimalSign) -> String {
    match (value, sign) {
        (Value::Number(number), DecimalSign::Comma) => number.to_string().replace('.', ","),
        _ => cell_text(value),
    }
}

/// Writes one row. No text can end its cell early, or run in a spreadsheet.
pub(super) fn write_row(
    out: &mut dyn Write,
    delimiter: u8,
    texts: impl Iterator<Item = impl AsRef<str>>,
) -> io::Result<()> {
    // The `csv` crate would quote only our own delimiter, but a reader may expect another one.
    let needs_quotes =
        |byte| byte == delimiter || COMMON_DELIMITERS.contains(&byte) || b"\"\r\n".contains(&byte);
    for (index, text) in texts.enumerate() {
        if index > 0 {
            out.write_all(&[delimiter])?;
        }
        let cell = guarded(text.as_ref());
        if cell.bytes().any(needs_quotes) {
            write!(out, "\"{}\"", cell.replace('"', "\"\""))?;
        } else {
            out.write_all(cell.as_bytes())?;
        }
    }
    out.write_all(b"\n")
}

/// Returns the texts that [`write_row`] got.
pub(super) fn read_row(cells: &ByteRecord) -> anyhow::Result<Vec<&str>> {
    let texts = cells
        .iter()
        .map(|cell| str::from_utf8(cell).map(unguarded).ok());
    texts
        .collect::<Option<_>>()
        .context("it is not UTF-8; save the file as CSV in UTF-8")
}

/// The type of all cells of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum CellType {
    Text,
    Number,
    Boolean,
    Json,
}

impl CellType {
    /// The default rule: returns the type that `text` can have without a loss.
    pub(super) fn infer(text: &str, sign: DecimalSign) -> Self {
        if parse_number(text, sign).is_some_and(|number| is_lossless(text, &number)) {
            Self::Number
        } else if parse_boolean(text).is_some() {
            Self::Boolean
        } else if (text == "null" || text.starts_with(['[', '{'])) && parse_json(text).is_some() {
            Self::Json
        } else {
            Self::Text
        }
    }

    /// Returns `None` if `text` is no value of this type.
    pub(super) fn parse(self, text: &str, sign: DecimalSign) -> Option<Value> {
        match self {
            Self::Text => Some(text.into()),
            Self::Number => parse_number(text.trim(), sign).map(Value::Number),
            Self::Boolean => parse_boolean(text.trim()).map(Value::Bool),
            // JSON would read the thousands of `1.250` as a fraction.
            Self::Json if sign == DecimalSign::Comma && Self::infer(text, sign) == Self::Number => {
                Self::Number.parse(text, sign)
            }
            Self::Json => parse_json(text)
                .or_else(|| Self::Number.parse(text, sign))
                .or_else(|| Self::Boolean.parse(text, sign)),
        }
    }
}

impl fmt::Display for CellType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Text => "text",
            Self::Number => "number",
            Self::Boolean => "boolean",
            Self::Json => "json",
        })
    }
}

/// Returns the value of a cell in the hash of a row without a key.
///
/// It does not depend on the type of the column, which a new row or a flag can change. It must stay
/// the same in all versions, or a second import of a file would make duplicates.
pub(super) fn hashed_value(text: &str) -> Value {
    let is_code = |value: &Value| value.is_f64() && is_alphanumeric(text);
    let value = parse_json(text).filter(|value| !value.is_string() && !is_code(value));
    value.unwrap_or_else(|| text.into())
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

/// Accepts more than JSON does: `.097`, `+5`, `1.` and `007`.
fn parse_number(text: &str, sign: DecimalSign) -> Option<Number> {
    if sign == DecimalSign::Comma {
        return parse_number(&with_decimal_point(text)?, DecimalSign::Point);
    }
    let whole = text.strip_suffix('.').unwrap_or(text);
    if is_digits(whole.strip_prefix(['+', '-']).unwrap_or(whole)) {
        // An integer beyond 64 bits is never rounded.
        return Number::from_i128(whole.parse().ok()?);
    }
    // This refuses `inf` and `NaN`.
    Number::from_f64(text.parse().ok()?)
}

/// Turns `1.250,50` into `1250.50`. Returns `None` if a point does not separate thousands.
fn with_decimal_point(text: &str) -> Option<String> {
    let (whole, fraction) = text.split_at(text.find(',').unwrap_or(text.len()));
    let has_valid_groups = whole.split_once('.').is_none_or(|(first, rest)| {
        let is_group = |group: &str| group.len() == 3 && is_digits(group);
        matches!(first.parse().map(i32::unsigned_abs), Ok(1..1_000))
            && rest.split('.').all(is_group)
    });
    (has_valid_groups && !fraction.contains('.'))
        .then(|| whole.replace('.', "") + &fraction.replace(',', "."))
}

/// Returns true for a text such as `980,50` or `1.250`, which a decimal comma gives another value.
pub(super) fn suggests_decimal_comma(text: &str) -> bool {
    let with_comma = parse_number(text.trim(), DecimalSign::Comma);
    with_comma.is_some() && with_comma != parse_number(text.trim(), DecimalSign::Point)
}

/// Returns true if `number` says all that `text` says.
fn is_lossless(text: &str, number: &Number) -> bool {
    let unsigned = text.trim_start_matches(['+', '-']);
    let has_leading_zero = matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..]);
    let is_phone =
        text.starts_with('+') && is_digits(unsigned) && unsigned.len() >= MIN_PHONE_DIGITS;
    // `12E3` is more often the code of an article than 12,000.
    let is_code = number.is_f64() && is_alphanumeric(text);
    !has_leading_zero
        && !is_phone
        && !is_code
        && significant_digits(text) == significant_digits(&number.to_string())
}

fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_alphanumeric(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}
