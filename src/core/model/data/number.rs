//! Numbers: values that are whole numbers in decimal digits, so that clients can add to them.

use serde::{Deserialize, Serialize};

/// Maximum number of digits of a number, with its sign.
const MAX_NUMBER_BYTES: usize = 40;

/// The reason why a number cannot be changed. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AddError {
    /// The value is a text or other bytes.
    #[error("the value is not a whole number")]
    NotANumber,
    /// The result would not fit 64 bits.
    #[error("the number would leave the range from {} to {}", i64::MIN, i64::MAX)]
    OutOfRange,
}

/// Reads a whole number in its shortest form, such as `-7`.
pub(crate) fn read_number(bytes: &[u8]) -> Option<i128> {
    if bytes.len() > MAX_NUMBER_BYTES {
        return None;
    }
    let number: i128 = core::str::from_utf8(bytes).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == bytes).then_some(number)
}

/// Returns `before` and `by` together.
pub(crate) fn added(before: i128, by: i64) -> Result<i64, AddError> {
    let after = before.saturating_add(by.into());
    i64::try_from(after).map_err(|_| AddError::OutOfRange)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shortest_form_of_a_number_is_a_number() {
        for (text, number) in [("0", 0), ("-7", -7), ("9223372036854775808", 1 << 63)] {
            assert_eq!(read_number(text.as_bytes()), Some(number));
        }
        let long = "9".repeat(41);
        for text in ["", "-0", "+1", "007", " 1", "1 ", "1.0", "1e3", "a", &long] {
            assert_eq!(read_number(text.as_bytes()), None, "{text}");
        }
        assert_eq!(read_number(&[0xff]), None);
        assert_eq!(added(i128::from(i64::MAX), 1), Err(AddError::OutOfRange));
        assert_eq!(added(i128::from(i64::MAX) + 1, -1), Ok(i64::MAX));
    }
}
