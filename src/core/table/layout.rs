//! Finds the delimiter and the header of a table.
//!
//! The caller's choice decides first, then a line `sep=`, and then the first separator of row 1 if
//! the rows below agree. Every export of ours ends there, because that separator follows the name
//! of the key. Only other files get a vote of their rows, which the author of a cell could steer.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::row::{Cell, LINE_BREAKS, Row, after_line_break};

/// The delimiters that need no declaration.
pub const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];
/// The name of the first column in our exports of records.
pub const EXPORT_KEY: &str = "_id";
/// The number of rows after the first that show the layout.
const SAMPLE_ROWS: usize = 200;
/// Maximum number of bytes of those rows.
const SAMPLE_BYTES: usize = 1_024 * 1_024;

/// Facts about a file that its text does not show.
#[derive(Clone, Copy)]
pub struct Hints<'a> {
    /// The delimiter that the user chose.
    pub delimiter: Option<char>,
    /// The delimiter that wins a tie, such as that of the file extension.
    pub likely: Option<char>,
    /// Returns true for a row with a name that the caller expects in the header.
    pub is_header: &'a dyn Fn(&Row<'_>) -> bool,
}

/// A file with more than one reading.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it is unclear what separates the columns; add --delimiter {} or --delimiter {}",
    delimiter_name(*.0), delimiter_name(*.1)
)]
pub struct UnclearDelimiter(char, char);

/// How a file is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The character between two cells.
    pub delimiter: char,
    /// The number of bytes before row 1: those of a line `sep=`.
    pub start: usize,
    /// The number of the row with the names of the columns, from 1.
    pub header: u64,
    /// True if the file begins with [`EXPORT_KEY`] and its delimiter.
    pub is_export: bool,
}

impl Layout {
    /// `file` is the beginning of the text.
    pub fn find(file: &str, hints: Hints<'_>) -> Result<Self, UnclearDelimiter> {
        let line = file.split(LINE_BREAKS).next().unwrap_or_default();
        let declared = declared_delimiter(line);
        let text = declared.map_or(file, |_| after_line_break(&file[line.len()..]));
        let chosen = hints.delimiter.or(declared);
        let first = chosen.or_else(|| first_separator(text)).unwrap_or(',');
        let reading = Reading::new(text, first, hints);
        let row = Row::parse(text, first);
        let is_export = row.cells.len() > 1 && row.cells[0].text() == EXPORT_KEY;
        let reading = if chosen.is_some() || is_export || reading.is_plain {
            reading
        } else {
            vote(text, hints)?
        };
        // With the wrong delimiter, each row would become one long cell.
        if let Some(chosen) = chosen
            && let [name] = &reading.header.cells[..]
            && let Some(other) = other_separator(name)
        {
            return Err(UnclearDelimiter(other, chosen));
        }
        Ok(Self {
            delimiter: reading.delimiter,
            start: file.len() - text.len(),
            header: if is_export { 1 } else { reading.number },
            is_export,
        })
    }
}

/// The first rows of a file, split at one delimiter.
struct Reading<'a> {
    delimiter: char,
    header: Row<'a>,
    /// The number of the header's row.
    number: u64,
    /// True if the caller expects this header.
    is_known: bool,
    /// True if row 1 leaves no doubt, and all rows have its width.
    is_plain: bool,
    /// The number of rows below the header that have its width.
    votes: usize,
    /// The number of those that do not.
    misfits: usize,
    /// True if some row has the delimiter.
    is_used: bool,
}

impl<'a> Reading<'a> {
    fn new(text: &'a str, delimiter: char, hints: Hints<'_>) -> Self {
        let mut rows = sample(text, delimiter);
        if rows.is_empty() {
            rows.push((1, Row::parse("", delimiter)));
        }
        let is_known = |index: &usize| (hints.is_header)(&rows[*index].1);
        let (number, first) = &rows[0];
        // `Stock,` above `item,price` is a title, unless the caller expects that name.
        let is_plain = *number == 1
            && first.cells.len() > 1
            && first.filled_cells() + 1 >= first.cells.len()
            && (first.width() > 1 || is_known(&0))
            && first
                .cells
                .iter()
                .all(|cell| other_separator(cell).is_none())
            && rows
                .iter()
                .all(|(_, row)| row.cells.len() == first.cells.len());
        let guess = if is_plain { 0 } else { first_full_row(&rows) };
        let known = [guess].into_iter().chain(0..rows.len()).find(is_known);
        let index = known.unwrap_or(guess);
        let (number, header) = rows[index].clone();
        let fits = |row: &Row<'_>| {
            let is_split_in_quotes = row.cells.iter().any(Cell::is_unclosed);
            row.cells.len() >= header.width()
                && row.width() <= header.cells.len()
                && !is_split_in_quotes
        };
        let below = &rows[index + 1..];
        let votes = below.iter().filter(|(_, row)| fits(row)).count();
        Self {
            delimiter,
            number,
            is_known: known.is_some(),
            is_plain,
            votes,
            misfits: below.len() - votes,
            is_used: rows.iter().any(|(_, row)| row.cells.len() > 1),
            header,
        }
    }

    /// Returns true if a comma of the header stands between digits, as in `Balance;12,50`.
    fn splits_number(&self) -> bool {
        let is_digit = |c: char| c.is_ascii_digit();
        let mut pairs = self.header.cells.array_windows();
        self.delimiter == ','
            && pairs.any(|[a, b]| a.raw.ends_with(is_digit) && b.raw.starts_with(is_digit))
    }

    /// Returns true if a space follows each comma of the header, as in `Doe, Jane`.
    fn splits_prose(&self) -> bool {
        let mut cells = self.header.cells.iter().skip(1);
        self.delimiter == ',' && cells.all(|cell| cell.raw.starts_with(' '))
    }
}

/// Returns the reading in which most rows have the width of the header.
fn vote<'a>(text: &'a str, hints: Hints<'_>) -> Result<Reading<'a>, UnclearDelimiter> {
    let readings = DELIMITERS.map(|delimiter| Reading::new(text, delimiter, hints));
    // Under one name, `12,5` is a number.
    let has_columns = |reading: &Reading<'_>| {
        let is_number = reading.splits_number()
            && reading.header.cells.len() == 2
            && !reading.header.text.contains(char::is_alphabetic);
        reading.header.cells.len() > 1 && !(is_number && reading.number > 1)
    };
    let (mut tables, mut lists): (Vec<_>, Vec<_>) = readings.into_iter().partition(has_columns);
    let rank = |reading: &Reading<'_>| {
        (
            // Of two joined files, the first one counts.
            reading.is_known.then_some(Reverse(reading.number)),
            reading.votes > 0,
            !reading.splits_number(),
            reading.votes.checked_signed_diff(reading.misfits),
            hints.likely == Some(reading.delimiter),
            reading.is_known && !reading.splits_prose(),
        )
    };
    tables.sort_by_key(|reading| Reverse(rank(reading)));
    lists.sort_by_key(|reading| reading.is_used);
    match (&tables[..], lists.first()) {
        ([], _) => Ok(lists.remove(0)),
        (_, Some(list)) if list.is_known && list.number == 1 => Ok(lists.remove(0)),
        ([best, next, ..], _) if rank(best) == rank(next) => {
            Err(UnclearDelimiter(best.delimiter, next.delimiter))
        }
        // `Name` above `Doe, Jane` may be a title, or the header of one column.
        ([best, ..], Some(list))
            if best.number == 2
                && best.header.cells.len() == 2
                && best.splits_prose()
                && !best.is_known
                && list.number == 1 =>
        {
            Err(UnclearDelimiter(best.delimiter, list.delimiter))
        }
        _ => Ok(tables.remove(0)),
    }
}

/// Returns the first rows that are not empty, with their numbers.
fn sample(text: &str, delimiter: char) -> Vec<(u64, Row<'_>)> {
    let mut rows = Vec::new();
    let mut rest = text;
    for number in 1.. {
        if rest.is_empty() || rows.len() > SAMPLE_ROWS || text.len() - rest.len() > SAMPLE_BYTES {
            break;
        }
        let row = Row::parse(rest, delimiter);
        rest = after_line_break(&rest[row.text.len()..]);
        if row.filled_cells() > 0 {
            rows.push((number, row));
        }
    }
    rows
}

/// Returns the index of the first row that is about as full as those of the table.
fn first_full_row(rows: &[(u64, Row<'_>)]) -> usize {
    // A bank writes more short lines above its table than a quiet month has rows, so full rows
    // weigh more. But a width that only one row has is an accident.
    let mut widths: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (_, row) in rows {
        let filled = widths.entry(row.cells.len()).or_default();
        filled.push(row.filled_cells());
    }
    let table = widths.values().max_by_key(|filled| {
        let weight: usize = filled.iter().map(|cells| cells * cells).sum();
        (filled.len() > 1).then_some(weight)
    });
    let table = table.filter(|filled| filled.len() > 1);
    let fullest = table.and_then(|filled| filled.iter().max()).unwrap_or(&0);
    let is_full = |(_, row): &(u64, Row<'_>)| row.filled_cells() * 3 > fullest * 2;
    rows.iter().position(is_full).unwrap_or(0)
}

/// Returns the first delimiter outside of quotes in the first row.
fn first_separator(text: &str) -> Option<char> {
    let rows = DELIMITERS.map(|delimiter| (Row::parse(text, delimiter), delimiter));
    let rows = rows.iter().filter(|(row, _)| row.cells.len() > 1);
    let first = rows.min_by_key(|(row, _)| (!row.cells[0].is_quoted(), row.cells[0].raw.len()));
    first.map(|(_, delimiter)| *delimiter)
}

/// Returns a comma, a semicolon or a tab outside of quotes. Exports of 0.7.0 do not quote a pipe.
fn other_separator(cell: &Cell<'_>) -> Option<char> {
    let found = cell.raw.chars().find(|c| DELIMITERS[..3].contains(c));
    found.filter(|_| !cell.is_quoted() || cell.has_inner_quote())
}

/// Returns the delimiter of a line such as `sep=;`, with which Excel lets a file begin.
#[must_use]
pub fn declared_delimiter(line: &str) -> Option<char> {
    let (name, rest) = line.trim_start_matches('"').split_at_checked(4)?;
    let delimiter = rest.chars().next()?;
    // A spreadsheet that saves this line as a row fills it up with delimiters.
    let is_alone = rest.trim_matches([delimiter, '"', ' ']).is_empty();
    let is_delimiter = (delimiter.is_ascii_punctuation() && delimiter != '"') || delimiter == '\t';
    (name.eq_ignore_ascii_case("sep=") && is_delimiter && is_alone).then_some(delimiter)
}

/// Reads a delimiter as a person writes it after `--delimiter`.
pub fn parse_delimiter(text: &str) -> Result<char, &'static str> {
    let delimiter = match text {
        "tab" | "\\t" => Some('\t'),
        _ => text.parse().ok().filter(|c| DELIMITERS.contains(c)),
    };
    delimiter.ok_or("write ',' ';' '|' or tab")
}

/// Returns a delimiter as a person writes it after `--delimiter`.
#[must_use]
pub fn delimiter_name(delimiter: char) -> String {
    match delimiter {
        '\t' => "tab".to_owned(),
        _ => format!("'{delimiter}'"),
    }
}

#[cfg(test)]
mod tests;
