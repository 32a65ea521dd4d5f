//! The changes that a spreadsheet makes to cells that nobody has edited. They are no corrections.

use encoding_rs::WINDOWS_1252;

use super::facts::normal_parts;

/// Returns the other texts that a spreadsheet may save for `text`.
pub(crate) fn damaged_forms(text: &str) -> Vec<String> {
    let parts: Vec<&str> = text.split('\u{1f}').map(as_number).collect();
    let number = parts.join("\u{1f}");
    let mut forms = Vec::new();
    if !text.is_ascii() {
        // A character of two UTF-16 units becomes one question mark or two.
        for marks in ["?", "??"] {
            forms.extend([text, &number].map(|text| in_windows_1252(text, marks)));
        }
    }
    forms.push(number);
    forms.retain(|form| form != text);
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// Returns true if a spreadsheet may save `text` as `cell`.
pub(crate) fn is_saved_as(text: &str, cell: &str) -> bool {
    let cell = normal_parts(cell);
    normal_parts(text) == cell
        || damaged_forms(text)
            .iter()
            .any(|form| normal_parts(form) == cell)
}

/// Returns true if a phone number has become `4.42079E+11`, a difference, or an error.
pub(crate) fn is_calculated(cell: &str) -> bool {
    let is_number = cell.replace(',', ".").parse::<f64>().is_ok();
    (is_number && (cell.contains("E+") || cell.starts_with('-')))
        || (cell.starts_with('#') && cell.ends_with(['!', '?']))
}

fn as_number(text: &str) -> &str {
    let digits = text.trim_start_matches(['+', '0']);
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { digits } else { text }
}

fn in_windows_1252(text: &str, wide_marks: &str) -> String {
    let mut saved = String::with_capacity(text.len());
    for character in text.chars() {
        let (_, _, is_lost) = WINDOWS_1252.encode(character.encode_utf8(&mut [0; 4]));
        match (is_lost, character.len_utf16()) {
            (false, _) => saved.push(character),
            (true, 1) => saved.push('?'),
            (true, _) => saved.push_str(wide_marks),
        }
    }
    saved
}
