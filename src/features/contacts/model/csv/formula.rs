//! Protects the text of a cell from a spreadsheet. A formula gets an apostrophe, as in all our CSV
//! files: see [`grapevine_util::formula`].
//!
//! A spreadsheet also reads `0123` as 123, and `+1-555-0100` as -654. Such a cell is written as
//! `="0123"`, which shows only the text. It has no characters with which it could do more.

use std::borrow::Cow;

use grapevine_util::formula;
pub(crate) use grapevine_util::formula::{literal, unguarded};

use crate::identity::uid::parse_uuid;

/// Excel shows a number with more digits as `1.23457E+11`.
const MAX_PLAIN_DIGITS: usize = 11;
/// Maximum length of a text in a formula of Excel.
const MAX_LITERAL_CHARS: usize = 255;

/// Returns the cell for `text`, with an apostrophe if a spreadsheet would run it.
pub(crate) fn guarded(text: &str) -> Cow<'_, str> {
    if is_converted(text) {
        format!("=\"{text}\"").into()
    } else {
        formula::guarded(text)
    }
}

/// Returns true if a spreadsheet may read `text` as a number, a date or a sum, and change it.
fn is_converted(text: &str) -> bool {
    let has_only = |others: &str| {
        text.chars()
            .all(|c| c.is_ascii_digit() || others.contains(c))
    };
    if has_only("") {
        return (text.starts_with('0') || text.len() > MAX_PLAIN_DIGITS)
            && text.len() <= MAX_LITERAL_CHARS;
    }
    // In some languages, a space separates thousands.
    let stays_text = has_only(" ") && text.split(' ').skip(1).any(|group| group.len() != 3);
    has_only(" +-./():,%eE")
        && text.contains(|c: char| c.is_ascii_digit())
        && text.len() <= MAX_LITERAL_CHARS
        && !stays_text
        && parse_uuid(text).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formula_is_written_as_text_and_read_back_unchanged() {
        for text in [
            "=cmd|' /C calc'!A0",
            "@SUM(1)",
            "-1+cmd|x",
            "+x",
            " =x",
            "'=x",
            "''=x",
        ] {
            let cell = guarded(text);
            assert_eq!(cell, format!("'{text}"));
            assert_eq!(unguarded(&cell), text);
        }
        for text in ["", "Ada", "020 7946 0000", "10115", "'quoted'", "a=b"] {
            assert_eq!(guarded(text), text);
            assert_eq!(unguarded(text), text);
        }
        assert_eq!(unguarded("'=x"), "=x");
    }

    #[test]
    fn a_text_that_looks_like_a_number_or_a_date_is_written_as_a_literal() {
        for text in [
            "+44 20 7946-0000",
            "-5",
            "01067",
            "442079460000",
            "1975-03-04",
            "3/4",
            "1E5",
        ] {
            assert_eq!(literal(&guarded(text)), Some(text));
        }
        assert_eq!(literal(&guarded("=\"1\"")), None);
    }
}
