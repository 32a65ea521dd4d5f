//! Turns the bytes of an imported file into lines of text, for both vCards and CSV.
//!
//! A file may be joined from several files, so its charset and its line breaks can change anywhere.

mod charset;
mod line_reader;
#[cfg(test)]
mod tests;
mod utf16;

pub(crate) use charset::{CharsetDetector, FileCharset};
pub(crate) use line_reader::{BOM, LineReader};

/// Maximum number of characters of a file that a problem quotes.
pub(crate) const MAX_EXCERPT_CHARS: usize = 200;

/// Returns the start of some cells or lines as one line for a report.
pub(crate) fn excerpt(parts: &[String]) -> String {
    let filled = parts.iter().filter(|part| !part.is_empty());
    let text = filled
        .flat_map(|part| [", ", part])
        .skip(1)
        .flat_map(str::chars);
    text.map(|c| if c.is_control() { ' ' } else { c })
        .take(MAX_EXCERPT_CHARS)
        .collect()
}
