//! Protects against CSV injection: a spreadsheet must not run a cell such as `=cmd|…` as a formula.
//!
//! Such a text is written with an apostrophe in front, which marks text in spreadsheets. Reading
//! removes the apostrophe. Invariant: `unguarded(guarded(text)) == text`, for every text.

use std::borrow::Cow;

/// Returns the cell for `text`, with an apostrophe if a spreadsheet would run it.
#[must_use]
pub fn guarded(text: &str) -> Cow<'_, str> {
    if needs_apostrophe(text) {
        format!("'{text}").into()
    } else {
        text.into()
    }
}

/// Returns the text of `cell`, without the apostrophe that [`guarded`] added.
#[must_use]
pub fn unguarded(cell: &str) -> &str {
    let text = cell.strip_prefix('\'');
    text.filter(|text| needs_apostrophe(text)).unwrap_or(cell)
}

/// Returns the text of a cell such as `="0123"`, which a spreadsheet does not read as a number.
#[must_use]
pub fn literal(cell: &str) -> Option<&str> {
    let text = cell.strip_prefix("=\"")?.strip_suffix('"')?;
    (!text.contains('"')).then(|| text.trim())
}

fn needs_apostrophe(text: &str) -> bool {
    // The text `'=x` gets a second apostrophe, because reading removes one.
    let text = text.trim_start_matches('\'');
    if text.starts_with(['\t', '\r', '\n']) {
        return true;
    }
    // Some spreadsheets skip what is invisible, and some accept the wide signs of East Asia.
    let is_invisible = |c: char| c.is_whitespace() || c.is_control() || c == '\u{feff}';
    let mut characters = text.trim_start_matches(is_invisible).chars();
    match characters.next() {
        Some('=' | '@' | '＝' | '＠' | '＋' | '－') => true,
        Some('+' | '-') => !is_number_or_empty(characters.as_str()),
        _ => false,
    }
}

fn is_number_or_empty(text: &str) -> bool {
    // Rust would also parse `inf`, and a second sign.
    let has_digit_first = text.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    text.is_empty() || (has_digit_first && text.replace(',', ".").parse::<f64>().is_ok())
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
            "-1-1",
            "-1,2,A1",
            "+x",
            " =x",
            "\t=x",
            "'=x",
            "'' =x",
        ] {
            let cell = guarded(text);
            assert_eq!(cell, format!("'{text}"));
            assert_eq!(unguarded(&cell), text);
        }
    }

    #[test]
    fn numbers_dates_and_other_texts_stay_plain() {
        for text in [
            "",
            "-",
            "-5",
            "+.5",
            "-2,5",
            "-1e-7",
            "2027-01-05",
            "'a'",
            "'-5",
            "a=b",
        ] {
            assert_eq!(guarded(text), text);
            assert_eq!(unguarded(text), text);
        }
    }
}
