//! Tells a cell with several lines from rows that lie between two stray quotes.

use super::{
    columns::Column,
    record::{LINE_BREAKS, Record},
    values::is_phone_or_email,
};
use crate::fields::element::Kind;

/// The meaning of the lines of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lines {
    OneRow,
    /// One row, but the cell with this index may hold other people.
    Doubtful(usize),
    SeveralRows,
}

/// Decides whether `record`, which was read from the lines `text`, is really one row. It is
/// if it has the cells of its header, as RFC 4180 requires.
pub(super) fn classify(record: &Record, text: &str, columns: &[Option<Column>]) -> Lines {
    let parse = |line| Record::parse(line, record.delimiter);
    let is_full = |line| columns.len() > 1 && parse(line).cells.len() == columns.len();
    let mut lines = text.split(LINE_BREAKS);
    let first = lines.next().unwrap_or_default();
    // If two stray quotes have joined rows, the first and the last line each look like a whole row.
    let are_ends_full = is_full(first) && lines.clone().next_back().is_some_and(is_full);
    // Prose has a space after a comma, and the rows of most files have none.
    let spacing = is_spaced(first, record.delimiter);
    let mut rows = lines.filter(|line| {
        is_spaced(line, record.delimiter).is_some_and(|spaced| !spaced || spacing == Some(true))
    });
    let has_rows = rows.clone().any(is_full);
    let has_people = rows.any(|line| is_person(&parse(line), columns));
    let cell = record
        .cells
        .iter()
        .position(|cell| cell.contains(LINE_BREAKS));
    let column = cell.and_then(|index| columns.get(index)?.as_ref());
    // A value that identifies a person rarely has a line break, so such a cell is suspect.
    let expects_one_line = column.is_some_and(Column::identifies_person);
    let is_too_wide = record.width() > columns.len();
    let is_too_short = record.cells.len() < columns.len();
    // Only a record with the wrong number of cells is split. Any other record can be valid CSV, so
    // it is at most doubtful.
    if (is_too_wide && (has_people || are_ends_full))
        || (is_too_short && are_ends_full && (has_people || expects_one_line))
    {
        return Lines::SeveralRows;
    }
    cell.filter(|_| has_people || (are_ends_full && (has_rows || expects_one_line)))
        .map_or(Lines::OneRow, Lines::Doubtful)
}

/// Returns true if a space follows each delimiter before the first quote; `None` if there is none.
fn is_spaced(line: &str, delimiter: char) -> Option<bool> {
    let (_, rest) = line.split('"').next()?.split_once(delimiter)?;
    Some(rest.split(delimiter).all(|cell| cell.starts_with(' ')))
}

/// Returns true if the row has a number or an e-mail address in a column for them.
pub(super) fn is_person(row: &Record, columns: &[Option<Column>]) -> bool {
    row.cells.iter().zip(columns).any(|(cell, column)| {
        let is_number = cell.trim_matches('"').parse::<u32>().is_ok();
        matches!(column, Some(Column::Element(Kind::Phone | Kind::Email, ..)))
            && (is_number || is_phone_or_email(cell))
    })
}
