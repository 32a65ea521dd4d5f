//! Splits the text of one row into cells (RFC 4180).
//!
//! The `csv` crate does not say whether a cell had quotes, drops a stray quote, and reads all rows
//! after an unclosed one as one cell. Here a quote without a proper partner is an ordinary character.

use std::borrow::Cow;

/// A row keeps one cell more than this, to show that it is too wide.
pub const MAX_COLUMNS: usize = 65_536;
/// The characters that end a row.
pub const LINE_BREAKS: [char; 2] = ['\r', '\n'];

/// One cell of a row.
#[derive(Clone, Copy, Debug)]
pub struct Cell<'a> {
    /// All text between its delimiters.
    pub raw: &'a str,
    /// The text between its quotes, if it has them.
    quoted: Option<&'a str>,
}

impl<'a> Cell<'a> {
    /// True if the cell is in quotes.
    #[must_use]
    pub const fn is_quoted(&self) -> bool {
        self.quoted.is_some()
    }

    /// True if the cell begins with a quote that is never closed.
    #[must_use]
    pub fn is_unclosed(&self) -> bool {
        let inner = self.raw.trim_start_matches(' ').strip_prefix('"');
        !self.is_quoted() && inner.is_some_and(|inner| !has_single_quote(inner))
    }

    /// True if the cell is in quotes, and has one inside that is not doubled.
    #[must_use]
    pub fn has_inner_quote(&self) -> bool {
        self.quoted.is_some_and(has_single_quote)
    }

    /// The text with all its spaces.
    #[must_use]
    pub fn text(&self) -> Cow<'a, str> {
        match self.quoted {
            Some(text) if text.contains('"') => text.replace("\"\"", "\"").into(),
            quoted => quoted.unwrap_or(self.raw).into(),
        }
    }

    /// The text without the spaces around it, unless they are in quotes.
    #[must_use]
    pub fn trimmed(&self) -> Cow<'a, str> {
        if self.is_quoted() {
            self.text()
        } else {
            self.raw.trim().into()
        }
    }

    /// True if [`Self::trimmed`] is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.quoted.unwrap_or_else(|| self.raw.trim()).is_empty()
    }
}

/// The cells of one row. There is at least one.
#[derive(Clone, Debug)]
pub struct Row<'a> {
    /// The cells, in their order.
    pub cells: Vec<Cell<'a>>,
    /// The row as the file has it, without its last line break.
    pub text: &'a str,
    /// The character between the cells.
    pub delimiter: char,
}

impl<'a> Row<'a> {
    /// Reads the first row of `text`. `delimiter` is an ASCII character.
    #[must_use]
    pub fn parse(text: &'a str, delimiter: char) -> Self {
        let is_separator = |byte| char::from(byte) == delimiter || byte == b'\r' || byte == b'\n';
        let mut cells = Vec::new();
        let mut rest = text;
        loop {
            let inner = rest.trim_start_matches(' ').strip_prefix('"');
            let quoted = inner.and_then(|inner| split_quoted(inner, delimiter));
            let end = match quoted {
                Some((_, after)) => rest.len() - after.len(),
                None => rest.bytes().position(is_separator).unwrap_or(rest.len()),
            };
            let (raw, after) = rest.split_at(end);
            let quoted = quoted.map(|(text, _)| text);
            let cell = Cell { raw, quoted };
            if cells.len() <= MAX_COLUMNS {
                cells.push(cell);
            } else if !cell.is_empty() {
                cells[MAX_COLUMNS] = cell;
            }
            let Some(next) = after.strip_prefix(delimiter) else {
                return Self {
                    cells,
                    text: &text[..text.len() - after.len()],
                    delimiter,
                };
            };
            rest = next;
        }
    }

    /// The number of cells that are not empty.
    #[must_use]
    pub fn filled_cells(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// The number of cells without the empty ones at the end.
    #[must_use]
    pub fn width(&self) -> usize {
        let last = self.cells.iter().rposition(|cell| !cell.is_empty());
        last.map_or(0, |index| index + 1)
    }

    /// Returns true if the row has several lines, and they look like rows with `columns` cells. Two
    /// stray quotes join rows in this way, but the result is also valid CSV.
    #[must_use]
    pub fn may_be_joined(&self, columns: usize) -> bool {
        let lines = self.text.split_once(LINE_BREAKS);
        // Most rows have nothing after their first line, and need not be parsed again.
        let Some((first, _)) = lines.filter(|(_, rest)| rest.contains(self.delimiter)) else {
            return false;
        };
        let is_full = |line| columns > 1 && Row::parse(line, self.delimiter).cells.len() == columns;
        is_full(first) && self.inner_rows().any(is_full)
    }

    /// Returns the lines after the first that have delimiters, unless they look like prose.
    pub fn inner_rows(&self) -> impl Iterator<Item = &'a str> {
        let mut lines = self.text.split(LINE_BREAKS);
        // Prose has a space after a comma, and the rows of most files have none.
        let has_spaces = self.is_spaced(lines.next().unwrap_or_default()) == Some(true);
        lines.filter(move |line| {
            self.is_spaced(line)
                .is_some_and(|spaced| !spaced || has_spaces)
        })
    }

    /// Returns true if a space follows each delimiter before the first quote; `None` if there is
    /// no such delimiter.
    fn is_spaced(&self, line: &str) -> Option<bool> {
        let mut cells = line.split(self.delimiter);
        let mut is_spaced = None;
        let mut previous = cells.next()?;
        for cell in cells {
            if is_spaced.is_some() && previous.contains('"') {
                break;
            }
            is_spaced = Some(is_spaced.unwrap_or(true) && cell.starts_with(' '));
            previous = cell;
        }
        is_spaced
    }
}

fn has_single_quote(text: &str) -> bool {
    text.split("\"\"").any(|part| part.contains('"'))
}

/// Returns `text` without the line break at its start. Some programs write `\r\r\n`.
#[must_use]
pub fn after_line_break(text: &str) -> &str {
    let after_line_feed = text.trim_start_matches('\r').strip_prefix('\n');
    after_line_feed
        .or_else(|| text.strip_prefix('\r'))
        .unwrap_or(text)
}

/// Splits the text after an opening quote into the cell and the rest. Returns `None` if the quote
/// is not closed before another cell opens one.
fn split_quoted(text: &str, delimiter: char) -> Option<(&str, &str)> {
    let separators = [delimiter, '\r', '\n'];
    // Some programs do not double the quotes inside a cell. Those come in pairs on one line.
    let mut is_in_pair = false;
    let mut end = 0;
    loop {
        let start = end + text[end..].find('"')?;
        if is_in_pair && text[end..start].contains(LINE_BREAKS) {
            return None;
        }
        end = text.len() - text[start..].trim_start_matches('"').len();
        let is_odd = (end - start) % 2 == 1;
        let after = text[end..].trim_start_matches(' ');
        let before = text[..start].trim_end_matches([' ', '\u{feff}']);
        let is_cell_start = before.is_empty() || before.ends_with(separators);
        let is_cell_end = after.is_empty() || after.starts_with(separators);
        if is_cell_end && is_odd != is_in_pair && (is_odd || !is_cell_start) {
            return Some((&text[..end - 1], after));
        }
        if is_cell_start && (is_odd || is_in_pair) {
            return None;
        }
        is_in_pair ^= is_odd;
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn a_stray_quote_stays_in_its_cell() {
        for (text, cells) in [
            ("a, \"b, c\" ,5\" disk", &["a", "b, c", "5\" disk"][..]),
            ("\"the \"blue\" lid\",x", &["the \"blue\" lid", "x"]),
            ("\"Big\" pot,\"x\"", &["\"Big\" pot", "x"]),
            ("\"Big pot,1\n\"nut\",2", &["\"Big pot", "1"]),
        ] {
            let row = Row::parse(text, ',');
            let read: Vec<_> = row.cells.iter().map(Cell::trimmed).collect();
            assert_eq!(read, cells);
        }
    }

    #[test]
    fn lines_between_two_stray_quotes_are_told_from_prose() {
        for (text, is_joined) in [
            ("1,\"Big pot\n2,nut\n3,pipe 5\"", true),
            ("1, \"Big pot\n3, pipe 5\"", true),
            ("\"Big pot,1\npipe 5\",3", true),
            ("1,\"Main St 1\nBerlin, Germany\"", false),
            ("1,\"one\ntwo\"", false),
        ] {
            assert_eq!(Row::parse(text, ',').may_be_joined(2), is_joined, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_comes_back_from_its_quotes(texts in vec("[\",; a\r\n\u{feff}]{0,6}", 1..5)) {
            let quoted = texts.iter().map(|text| format!("\"{}\"", text.replace('"', "\"\"")));
            let file = quoted.collect::<Vec<_>>().join(",") + "\n\"next\",1";
            let row = Row::parse(&file, ',');
            prop_assert_eq!(row.cells.iter().map(Cell::trimmed).collect::<Vec<_>>(), texts);
        }
    }
}
