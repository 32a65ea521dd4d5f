//! Holds the next rows of a file as text, so that a row can be read in more than one way.

use std::io::{self, Read};

use crate::row::{LINE_BREAKS, after_line_break};

const CHUNK_BYTES: usize = 64 * 1_024;

/// A window on the text of a file. Its memory does not grow with the file.
pub struct Buffer<'a> {
    /// `None` at the end of the file.
    file: Option<Box<dyn Read + Send + 'a>>,
    text: String,
    /// The number of bytes of `text` that were consumed.
    position: usize,
    max_row_bytes: usize,
    row: u64,
}

impl<'a> Buffer<'a> {
    /// Reads the beginning of `file`.
    pub fn new(
        file: crate::Decoded<impl io::BufRead + Send + 'a>,
        max_row_bytes: usize,
    ) -> io::Result<Self> {
        let mut buffer = Self {
            file: Some(Box::new(file)),
            text: String::new(),
            position: 0,
            max_row_bytes,
            row: 1,
        };
        buffer.fill()?;
        Ok(buffer)
    }

    /// The text from the next row on: more than the longest row, or all that is left.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text[self.position..]
    }

    /// The number of the next row in a spreadsheet, where a cell with line breaks is in one row.
    #[must_use]
    pub const fn row(&self) -> u64 {
        self.row
    }

    /// Removes text that a spreadsheet does not show.
    pub fn skip(&mut self, bytes: usize) -> io::Result<()> {
        self.position += bytes;
        self.fill()
    }

    /// Removes a row of `bytes`, and the line break after it if there is one.
    pub fn consume(&mut self, bytes: usize) -> io::Result<()> {
        let mut end = bytes;
        // A row that is too long may go on beyond the window.
        while end == self.text().len() && self.file.is_some() {
            self.skip(end)?;
            end = self.text().find(LINE_BREAKS).unwrap_or(self.text().len());
        }
        self.skip(end)?;
        let line_break = self.text().len() - after_line_break(self.text()).len();
        self.row += u64::from(line_break > 0);
        self.skip(line_break)
    }

    fn fill(&mut self) -> io::Result<()> {
        if self.position > self.max_row_bytes {
            self.text.drain(..self.position);
            self.position = 0;
        }
        while self.text().len() <= self.max_row_bytes
            && let Some(file) = &mut self.file
        {
            // The decoder splits a character only if the buffer is too short for it.
            let mut chunk = vec![0; CHUNK_BYTES];
            let count = file.read(&mut chunk)?;
            self.text += str::from_utf8(&chunk[..count]).map_err(io::Error::other)?;
            self.file.take_if(|_| count == 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decoded, Row};

    #[test]
    fn rows_have_the_numbers_of_a_spreadsheet_wherever_a_read_ends() {
        let long = "é".repeat(100);
        let file = format!("a\r\n\r\n\"b\nb\"\r\r\n{long}\rc\n\nd");
        for capacity in 3..20 {
            let bytes = io::BufReader::with_capacity(capacity, file.as_bytes());
            let text = Decoded::new(bytes, None).expect("memory can be read");
            let mut buffer = Buffer::new(text, 8).expect("the text is valid");
            let mut rows = Vec::new();
            while !buffer.text().is_empty() {
                let row = Row::parse(buffer.text(), ',');
                let first = row.cells[0].text().chars().next();
                rows.extend(first.map(|first| format!("{}{first}", buffer.row())));
                buffer.consume(row.text.len()).expect("the text is valid");
            }
            assert_eq!(rows, ["1a", "3b", "4é", "5c", "7d"]);
        }
    }
}
