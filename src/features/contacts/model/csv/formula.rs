//! Protects against CSV injection: a spreadsheet must not run a cell such as `=cmd|…` as a formula.
//!
//! Such a cell is written with an apostrophe in front, which marks text in spreadsheets. Reading
//! removes the apostrophe.

use std::borrow::Cow;

/// Returns the cell for `text`, with an apostrophe if a spreadsheet would run it.
pub(crate) fn guarded(text: &str) -> Cow<'_, str> {
    if runs(text.trim_start_matches('\'')) {
        format!("'{text}").into()
    } else {
        text.into()
    }
}

/// Returns the text of `cell`, without the apostrophe that [`guarded`] added.
pub(crate) fn unguarded(cell: &str) -> &str {
    let text = cell.strip_prefix('\'');
    text.filter(|text| runs(text.trim_start_matches('\'')))
        .unwrap_or(cell)
}

/// Whether a spreadsheet would read `text` as a formula. A phone number that begins with `+` is not
/// a formula.
fn runs(text: &str) -> bool {
    let is_of_number = |character: char| character.is_ascii_digit() || " -./()".contains(character);
    match text.chars().next() {
        Some('=' | '@' | '\t' | '\r' | '\n') => true,
        Some('+' | '-') => !text[1..].chars().all(is_of_number),
        _ => false,
    }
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
            "'=x",
            "''=x",
        ] {
            let cell = guarded(text);
            assert_eq!(cell, format!("'{text}"));
            assert_eq!(unguarded(&cell), text);
        }
        for text in ["", "Ada", "+44 20 7946-0000", "-5", "'quoted'", "a=b"] {
            assert_eq!(guarded(text), text);
            assert_eq!(unguarded(text), text);
        }
        assert_eq!(unguarded("'=x"), "=x");
    }
}
