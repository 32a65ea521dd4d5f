//! Checks that a file is valid CSV: every quote is in its place and closed, no row is too long, and
//! there is a header.

use std::io::{self, BufRead};

/// Maximum number of bytes of one row.
pub(crate) const MAX_CSV_ROW_BYTES: usize = 1_024 * 1_024;
/// Maximum number of columns of a header.
pub(crate) const MAX_CSV_COLUMNS: usize = 1_024;

/// The reason why a file is not valid CSV. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {problem}")]
pub struct InvalidCsv {
    /// The line, counted from 1.
    pub line: u64,
    /// The character in the line, counted from 1.
    pub column: u64,
    /// The error at this position.
    pub problem: String,
}

/// How to read a checked file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CsvShape {
    /// The separator of fields.
    pub(crate) delimiter: u8,
    /// Whether the first line names the delimiter (`sep=;`), so that the header is the second line.
    pub(crate) has_sep_line: bool,
}

/// The position of the check within a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// At the beginning of a field.
    Start,
    Plain,
    Quoted,
    /// After a quote in a quoted field: the field ends here, or the next byte is a second quote.
    Quote,
}

/// Reads all of `reader`. Returns the shape of the file, or the first error in it.
pub fn check_csv(mut reader: impl BufRead) -> io::Result<Result<CsvShape, InvalidCsv>> {
    let beginning = reader.fill_buf()?;
    if beginning.is_empty() {
        let problem = "the file is empty: it needs at least a header";
        return Ok(Err(invalid((1, 1), problem)));
    }
    let declared = declared_delimiter(beginning);
    let delimiter = declared.unwrap_or_else(|| delimiter(beginning));
    let has_sep_line = declared.is_some();
    let mut checker = Checker {
        delimiter,
        state: State::Start,
        line: 1,
        column: 1,
        quote: (1, 1),
        row: 1,
        row_bytes: 0,
    };
    loop {
        let buffer = reader.fill_buf()?;
        if buffer.is_empty() {
            break;
        }
        for byte in buffer {
            if let Err(problem) = checker.feed(*byte) {
                return Ok(Err(problem));
            }
        }
        let bytes = buffer.len();
        reader.consume(bytes);
    }
    if checker.state == State::Quoted {
        let problem = "the quote that opens here is never closed";
        return Ok(Err(invalid(checker.quote, problem)));
    }
    Ok(Ok(CsvShape {
        delimiter,
        has_sep_line,
    }))
}

/// Returns the delimiter from Excel's optional first line (`sep=;`).
fn declared_delimiter(beginning: &[u8]) -> Option<u8> {
    let line = beginning.split(|byte| b"\r\n".contains(byte)).next()?;
    let bare = line
        .strip_prefix(b"\"")
        .and_then(|line| line.strip_suffix(b"\""));
    match bare.unwrap_or(line) {
        [name @ .., delimiter] if name.eq_ignore_ascii_case(b"sep=") => Some(*delimiter),
        _ => None,
    }
}

/// Returns the delimiter that is most frequent in the first line, outside of quotes.
fn delimiter(beginning: &[u8]) -> u8 {
    let mut quoted = false;
    let mut found = [(b',', 0), (b';', 0), (b'\t', 0)];
    for byte in beginning {
        quoted ^= *byte == b'"';
        if *byte == b'\n' && !quoted {
            break;
        }
        for (delimiter, times) in &mut found {
            *times += usize::from(byte == delimiter && !quoted);
        }
    }
    // If several are equally frequent, the first one wins.
    let best = found.iter().rev().max_by_key(|(_, times)| *times);
    best.map_or(b',', |(delimiter, _)| *delimiter)
}

struct Checker {
    delimiter: u8,
    state: State,
    line: u64,
    column: u64,
    /// Line and column at which the last quoted field began.
    quote: (u64, u64),
    /// The line at which the row began.
    row: u64,
    row_bytes: usize,
}

impl Checker {
    fn feed(&mut self, byte: u8) -> Result<(), InvalidCsv> {
        self.row_bytes += 1;
        if self.row_bytes > MAX_CSV_ROW_BYTES {
            let detail =
                format!("the row that begins here has more than {MAX_CSV_ROW_BYTES} bytes");
            return Err(invalid((self.row, 1), detail));
        }
        let here = (self.line, self.column);
        let ends = byte == b'\n' || byte == b'\r';
        self.state = match (self.state, byte) {
            (State::Start, b'"') => {
                self.quote = here;
                State::Quoted
            }
            (State::Plain, b'"') => {
                return Err(invalid(
                    here,
                    "a quote inside a field that does not begin with a quote: put the whole field in quotes",
                ));
            }
            (State::Quoted, b'"') => State::Quote,
            (State::Quoted, _) | (State::Quote, b'"') => State::Quoted,
            (State::Start | State::Plain | State::Quote, byte)
                if byte == self.delimiter || ends =>
            {
                State::Start
            }
            (State::Start | State::Plain, _) => State::Plain,
            (State::Quote, _) => {
                let problem = "an unescaped double quote inside a quoted field: write it twice";
                return Err(invalid((self.line, self.column.saturating_sub(1)), problem));
            }
        };
        if byte == b'\n' {
            self.line += 1;
            self.column = 1;
            if self.state != State::Quoted {
                self.row = self.line;
                self.row_bytes = 0;
            }
        } else {
            // Count characters, not bytes: skip the continuation bytes of UTF-8.
            self.column += u64::from(byte & 0xc0 != 0x80);
        }
        Ok(())
    }
}

pub(crate) fn invalid((line, column): (u64, u64), problem: impl Into<String>) -> InvalidCsv {
    InvalidCsv {
        line,
        column,
        problem: problem.into(),
    }
}
