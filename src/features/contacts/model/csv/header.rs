//! Finds the header of a CSV file, and the headers of the files that were appended to it.

use grapevine_table::{DELIMITERS, LINE_BREAKS, after_line_break, declared_delimiter};

use super::{
    export::read_exported_facts,
    names::{field_named, is_name_column},
    record::{MAX_CSV_COLUMNS, Record},
    values::{is_name, is_phone_or_email},
    vocabulary::{Language, letters},
};
use crate::{excerpt::excerpt, vcard::line_reader::BOM};

/// The header must be among this many rows.
const MAX_ROWS_SEARCHED: usize = 32;
/// Maximum number of bytes of a line in which the start of an unmarked header is searched.
const MAX_JOINED_LINE_BYTES: usize = 256;

/// A row above the header with more words is a title, and not a name.
const MAX_WORDS_OF_LONE_NAME: usize = 3;

/// The first rows of a file.
pub(super) struct FileStart {
    /// The cells of the rows above the header, such as a title.
    pub(super) titles: Vec<Vec<String>>,
    /// The header. Its cells are empty if the file has none.
    pub(super) header: Record,
    pub(super) header_text: String,
    /// The first rows below the header.
    pub(super) sample: Vec<Record>,
    /// A problem for each row that is not imported, but may be a person.
    pub(super) rejected: Vec<String>,
    /// The length of each row before the first person.
    pub(super) row_bytes: Vec<usize>,
}

impl FileStart {
    /// Returns `None` if `text` has no cells.
    pub(super) fn read(text: &str, delimiter: char) -> Option<Self> {
        let mut rows = Vec::new();
        let mut offsets = Vec::new();
        let mut all = Vec::new();
        let mut rest = text;
        while !rest.is_empty() && rows.len() < MAX_ROWS_SEARCHED {
            let offset = text.len() - rest.len();
            let row = first_row(rest, delimiter);
            rest = after_line_break(&rest[row.bytes..]);
            all.push((offset, row.bytes));
            if row.filled_cells() > 0 {
                rows.push(row);
                offsets.push(offset);
            }
        }
        let index = header_index(&rows)?;
        let mut header = rows[index].clone();
        let mut sample = rows[index + 1..].to_vec();
        if is_first_person(&header, &sample) {
            sample.insert(0, header.clone());
            let width = rows.iter().map(|row| row.cells.len()).max()?;
            header.cells = vec![String::new(); width.min(MAX_CSV_COLUMNS)];
            header.bytes = 0;
        }
        // A title has few cells. A single one below the first row may still be a name.
        let is_title = |index: usize| {
            let row = &rows[index];
            let cell = row.cells.concat();
            let is_long = cell.split_whitespace().count() > MAX_WORDS_OF_LONE_NAME;
            let is_short = match row.filled_cells() {
                1 => index == 0 || is_long || !is_name(&cell),
                cells => cells * 2 <= header.filled_cells(),
            };
            is_short && !has_person(row) && !has_number(row)
        };
        let rejected = (0..index)
            .filter(|index| !is_title(*index))
            .map(|index| &rows[index])
            .map(|row| format!("a row is above the header: {}", excerpt(&row.cells)))
            .chain((index > 0).then(|| unknown_header(&header)).flatten())
            .collect();
        let bytes = offsets[index] + header.bytes;
        Some(Self {
            sample,
            rejected,
            titles: rows.into_iter().take(index).map(|row| row.cells).collect(),
            header,
            header_text: text[offsets[index]..bytes]
                .trim_start_matches(BOM)
                .to_owned(),
            row_bytes: all
                .into_iter()
                .filter(|row| row.0 < bytes)
                .map(|row| row.1)
                .collect(),
        })
    }
}

/// Returns true if the file has no header, and `row` is a person like the rows `below` it.
fn is_first_person(row: &Record, below: &[Record]) -> bool {
    // A header would have a name for the column of the phone numbers.
    let lacks_number = below
        .iter()
        .find(|row| has_person(row))
        .is_some_and(|person| {
            let mut cells = person.cells.iter().zip(&row.cells);
            cells.all(|(value, name)| {
                !is_phone_or_email(value) || !name.contains(char::is_alphabetic)
            })
        });
    let is_known = || {
        row.cells.iter().any(|cell| is_name_column(cell))
            || known_names(row) * 2 > row.filled_cells()
    };
    has_person(row) || (lacks_number && !is_known()) || (has_number(row) && known_names(row) == 0)
}

/// Reads a row that may be the header. A stray quote in it does not take in the people below.
fn first_row(text: &str, delimiter: char) -> Record {
    let parse = |text| Record::parse(text, delimiter);
    let row = parse(text);
    let mut lines = text[..row.bytes].split(LINE_BREAKS).map(parse);
    let first_line = lines.next();
    first_line
        .filter(|_| lines.any(|line| has_person(&line)))
        .unwrap_or(row)
}

/// Returns the index of the header, or of the first person if there is no header.
fn header_index(rows: &[Record]) -> Option<usize> {
    let mut widths: Vec<usize> = rows.iter().map(Record::filled_cells).collect();
    widths.sort_unstable();
    let median = *widths.get(widths.len() / 2)?;
    let first_person = rows.iter().position(has_person);
    // A phone number in the first row, or alone in its row, may be part of a letterhead.
    let top =
        (1..rows.len()).find(|index| rows[*index].filled_cells() > 1 && has_person(&rows[*index]));
    let top = &rows[..top.unwrap_or(rows.len())];
    let is_known = |row: &Record| known_names(row) >= 2 && !has_person(row);
    // `Name,,` is a header, but `Names` above a wider row or a header is a title.
    let is_narrow_header = |index: usize| {
        let (row, next) = (&rows[index], rows.get(index + 1));
        row.cells
            .iter()
            .any(|cell| is_name_column(cell) && !cell.ends_with(':'))
            && next.is_none_or(|next| next.width() <= row.cells.len() && !is_header(next))
    };
    if let Some(index) =
        (0..top.len()).find(|index| is_header(&top[*index]) || is_narrow_header(*index))
    {
        return top[..index].iter().position(is_known).or(Some(index));
    }
    if known_names(&rows[0]) == rows[0].cells.len() && first_person.is_none_or(|index| index == 1) {
        return Some(0);
    }
    // A title has fewer cells than the rows of the table.
    let width = first_person.map_or(median, |index| median.max(rows[index].filled_cells()));
    let is_wide = |row: &Record| row.filled_cells() * 2 > width;
    let above = &rows[..first_person.unwrap_or_default()];
    let full = above
        .iter()
        .position(|row| row.filled_cells() >= width || is_known(row));
    full.or_else(|| {
        rows.iter()
            .position(|row| is_wide(row) || is_known(row) || has_person(row))
    })
}

pub(super) fn has_person(row: &Record) -> bool {
    row.cells.iter().any(|cell| is_phone_or_email(cell))
}

fn known_names(row: &Record) -> usize {
    let language = Language::detect(&row.cells);
    row.cells
        .iter()
        .filter_map(|cell| field_named(cell, language))
        .count()
}

/// Returns true if a cell is a number, such as an extension. A year may be the name of a column.
fn has_number(row: &Record) -> bool {
    let mut numbers = row.cells.iter().filter_map(|cell| cell.parse::<u32>().ok());
    numbers.any(|number| !(1900..2100).contains(&number))
}

fn may_be_header(row: &Record) -> bool {
    row.cells.len() <= MAX_CSV_COLUMNS
        && row.filled_cells() > 1
        && !has_person(row)
        && !has_number(row)
        && !is_exported(row)
}

/// Returns true for a contact from our own export, whatever its values are.
fn is_exported(row: &Record) -> bool {
    let mut cells = row.cells.iter();
    cells.any(|cell| read_exported_facts(cell).is_some())
}

/// Returns true if the row is a header anywhere in a file. Some known names are not enough:
/// `Nick,Email` and `Main Phone,Landline` are contacts.
pub(super) fn is_header(row: &Record) -> bool {
    if !may_be_header(row) {
        return false;
    }
    // The row must not choose its language, because `Hồ,Email` would then be a header.
    let field = |cell: &String| field_named(cell, Language::ENGLISH);
    if let Some(index) = row.cells.iter().position(|cell| is_name_column(cell)) {
        // A word of another language may be the name of a person or a company, such as `Nama`.
        let is_certain = index == 0 && letters(&row.cells[0]).contains("name");
        return (is_certain && !row.cells[0].ends_with(':'))
            || row.cells.iter().filter_map(field).nth(1).is_some();
    }
    let fields: Vec<_> = row.cells.iter().map_while(field).collect();
    let has = |field: &str| fields.iter().any(|own| own == field);
    let main_fields = ["given", "family", "organization", "phone", "email"];
    fields.len() == row.cells.len()
        && !has("nickname")
        && main_fields.into_iter().filter(|field| has(field)).count() > 1
}

/// A byte order mark begins a file, so the names of a header after it need not be known.
pub(super) fn is_marked_header(text: &str) -> bool {
    text.starts_with(BOM) && may_be_header(&Record::sniff(text))
}

/// Returns a problem if the header has no known name, because it may then be a person.
pub(super) fn unknown_header(row: &Record) -> Option<String> {
    (row.filled_cells() > 0 && known_names(row) == 0)
        .then(|| format!("a row is read as a header: {}", excerpt(&row.cells)))
}

/// If a file does not end with a line break, the header of the next file continues its last row.
/// Returns the offset of such a header in `line`. `first_header` is the header of the first file.
pub(super) fn appended_header(line: &str, first_header: &str, is_too_wide: bool) -> Option<usize> {
    let begins_header = |offset: &usize| {
        let rest = &line[*offset..];
        declared_delimiter(rest.trim_start_matches(BOM)).is_some()
            || is_header(&Record::sniff(rest))
    };
    // A byte order mark may also have been pasted into a cell.
    let begins_file = |offset: &usize| {
        let (row, rest) = line.split_at(*offset);
        let is_no_cell = is_too_wide || !row.contains(Record::sniff(rest).delimiter);
        row.matches('"').count().is_multiple_of(2)
            && (begins_header(offset) || (is_no_cell && is_marked_header(rest)))
    };
    let repeated = || {
        let row = line.strip_suffix(first_header)?;
        (is_too_wide && !first_header.is_empty()).then_some(row.len())
    };
    let different = || {
        if !is_too_wide || line.len() > MAX_JOINED_LINE_BYTES {
            return None;
        }
        let starts = line
            .match_indices(char::is_alphabetic)
            .map(|(offset, _)| offset);
        let name = |offset: usize| line[offset..].split(DELIMITERS).next();
        let mut names = starts.filter(|offset| {
            name(*offset).is_some_and(|name| field_named(name, Language::ENGLISH).is_some())
        });
        names.next().filter(begins_header)
    };
    let offset = line
        .rfind(BOM)
        .filter(begins_file)
        .or_else(repeated)
        .or_else(different)?;
    // A header with more columns than the first one may end with it.
    let row = line[..offset].trim_start_matches(['\u{feff}', '"']);
    let is_one_header = row.is_empty() || row.ends_with(DELIMITERS) || row.ends_with([' ', '_']);
    (!is_one_header || has_person(&Record::sniff(row))).then_some(offset)
}
