//! Splits a file into lines of a limited length.

use std::io::{self, BufRead};

/// The byte order mark.
pub(crate) const BOM: &str = "\u{feff}";

/// Reads lines as bytes, because each line of a vCard may have its own charset.
pub(super) struct LineReader<'a> {
    reader: Box<dyn BufRead + Send + 'a>,
    max_bytes: usize,
}

impl<'a> LineReader<'a> {
    pub(super) fn new(reader: impl BufRead + Send + 'a, max_bytes: usize) -> Self {
        Self {
            reader: Box::new(reader),
            max_bytes,
        }
    }

    /// Returns the next line and its line break. A longer line is cut to `max_bytes + 1`.
    pub(super) fn next(&mut self) -> io::Result<Option<(Vec<u8>, &'static str)>> {
        let mut line = Vec::new();
        loop {
            let buffer = self.reader.fill_buf()?;
            if buffer.is_empty() {
                return Ok((!line.is_empty()).then_some((line, "\n")));
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let bytes = end.unwrap_or(buffer.len());
            let free = self.max_bytes + 1 - line.len();
            line.extend_from_slice(&buffer[..bytes.min(free)]);
            self.reader.consume(bytes);
            if end.is_some() {
                return Ok(Some((line, self.line_break()?)));
            }
        }
    }

    /// Reads a line break. Some programs write more than one `\r` before a `\n`.
    fn line_break(&mut self) -> io::Result<&'static str> {
        let mut line_break = "\n";
        while self.reader.fill_buf()?.starts_with(b"\r") {
            self.reader.consume(1);
            line_break = "\r\n";
        }
        if !self.reader.fill_buf()?.starts_with(b"\n") {
            return Ok("\r");
        }
        self.reader.consume(1);
        Ok(line_break)
    }
}
