//! The order of field values, as bytes that sort in that order. Filters and indexes both use it.
//!
//! Missing = null < false < true < numbers < strings, by code point < arrays and objects, which are
//! all equal. Invariant: no term begins with another term, so a key can follow it.

use serde_json::{Number, Value};

/// An index tells strings apart by this number of bytes.
const MAX_INDEXED_BYTES: usize = 256;

const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const NUMBER: u8 = 3;
const STRING: u8 = 4;
const COMPOUND: u8 = 5;

/// Returns the term of a value in an index. Its first byte is the type. A greater value never has a
/// smaller term, but long strings with the same beginning share one.
#[must_use]
pub fn index_term(value: &Value) -> Vec<u8> {
    term(value, MAX_INDEXED_BYTES)
}

/// Splits the term at the start of `bytes` from the rest.
#[must_use]
pub fn split_term(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(match *bytes.first()? {
        NULL | COMPOUND => 1,
        BOOLEAN => 2,
        NUMBER => 11,
        STRING => bytes.iter().position(|byte| *byte == 0)? + 1,
        _ => return None,
    })
}

/// Returns true if several values have this term in an index.
#[must_use]
pub const fn is_shared_term(term: &[u8]) -> bool {
    term.len() >= MAX_INDEXED_BYTES + 2
}

/// Returns the end of a long string, which its term in an index lacks.
#[must_use]
pub fn term_tail(value: &Value) -> &[u8] {
    let bytes = value.as_str().unwrap_or_default().as_bytes();
    bytes.get(MAX_INDEXED_BYTES..).unwrap_or_default()
}

/// Returns the term of a value. Only the first `max_bytes` of a string count.
pub(super) fn term(value: &Value, max_bytes: usize) -> Vec<u8> {
    match value {
        Value::Null => vec![NULL],
        Value::Bool(flag) => vec![BOOLEAN, u8::from(*flag)],
        Value::Number(number) => number_term(number),
        Value::String(text) => {
            // UTF-8 has no byte 255, so adding 1 frees the byte 0 for the end.
            let bytes = text.bytes().take(max_bytes).map(|byte| byte + 1);
            [STRING].into_iter().chain(bytes).chain([0]).collect()
        }
        Value::Array(_) | Value::Object(_) => vec![COMPOUND],
    }
}

/// Encodes the nearest double, and then the distance from it, so that large integers are exact.
#[allow(
    clippy::cast_possible_truncation,
    reason = "an integer of 64 bits is at most 1,024 away from its double"
)]
fn number_term(number: &Number) -> Vec<u8> {
    // Adding zero turns -0 into 0.
    let double = number.as_f64().unwrap_or_default() + 0.0;
    let flipped_bits = if double < 0.0 { u64::MAX } else { 1 << 63 };
    let distance = number.as_i128().map_or(0, |exact| exact - double as i128);
    let mut term = vec![NUMBER];
    term.extend((double.to_bits() ^ flipped_bits).to_be_bytes());
    term.extend((distance as i16 ^ i16::MIN).to_be_bytes());
    term
}
