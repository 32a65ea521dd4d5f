//! Splits a file into lines of a limited length.

use std::io::{self, Read};

use encoding_rs::Encoding;

use super::utf16::Utf16Reader;

/// The byte order mark.
pub(crate) const BOM: &str = "\u{feff}";

/// Reads lines as bytes. UTF-16 arrives as UTF-8, and other charsets stay as they are.
pub(crate) struct LineReader<'a> {
    reader: Utf16Reader<Box<dyn Read + Send + 'a>>,
    max_bytes: usize,
}

impl<'a> LineReader<'a> {
    pub(crate) fn new(
        reader: impl Read + Send + 'a,
        declared: Option<&'static Encoding>,
        max_bytes: usize,
    ) -> Self {
        Self {
            reader: Utf16Reader::new(Box::new(reader), declared),
            max_bytes,
        }
    }

    /// The form of Unicode that the file begins with, if its first bytes show one.
    pub(crate) const fn marked_charset(&self) -> Option<&'static Encoding> {
        self.reader.marked_charset
    }

    /// Returns the next line and its line break. A longer line is cut to `max_bytes + 1`.
    pub(crate) fn next(&mut self) -> io::Result<Option<(Vec<u8>, &'static str)>> {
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
