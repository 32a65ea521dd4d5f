//! Holds the next lines of a CSV file as text, so that a row can be read in more than one way.

use std::{collections::VecDeque, io};

use encoding_rs::{Encoding, UTF_8};

use super::record::LINE_BREAKS;
use crate::decode::{BOM, FileCharset, LineReader};

/// Maximum number of bytes of one row.
pub(super) const MAX_CSV_ROW_BYTES: usize = 1_024 * 1_024;
/// Maximum number of lines of one row.
const MAX_CSV_ROW_LINES: usize = 64 * 1_024;

/// A piece of the file, and how it was decoded.
#[derive(Clone, Copy, Default)]
pub(super) struct Span {
    bytes: usize,
    /// The charset, unless it is UTF-8.
    pub(super) charset: Option<&'static Encoding>,
    pub(super) has_invalid_bytes: bool,
    pub(super) is_too_long: bool,
}

pub(super) struct LineBuffer<'a> {
    reader: LineReader<'a>,
    charset: FileCharset,
    text: String,
    /// The number of bytes of `text` that were consumed.
    position: usize,
    lines: VecDeque<Span>,
    /// The number of the next line, from 1.
    pub(super) line_number: u64,
    is_at_end: bool,
}

impl<'a> LineBuffer<'a> {
    pub(super) fn new(reader: impl io::Read + Send + 'a, charset: FileCharset) -> Self {
        Self {
            reader: LineReader::new(reader, charset.marked, MAX_CSV_ROW_BYTES),
            charset,
            text: String::new(),
            position: 0,
            lines: VecDeque::new(),
            line_number: 1,
            is_at_end: false,
        }
    }

    pub(super) fn text(&self) -> &str {
        &self.text[self.position..]
    }

    /// The next line without its line break.
    pub(super) fn first_line(&self) -> &str {
        let bytes = self.lines.front().map_or(0, |line| line.bytes);
        self.text()[..bytes].trim_end_matches(LINE_BREAKS)
    }

    /// Reads enough lines for the longest row. Returns false at the end of the file.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        if self.position > MAX_CSV_ROW_BYTES {
            self.text.drain(..self.position);
            self.position = 0;
        }
        while !self.is_at_end
            && self.text().len() <= MAX_CSV_ROW_BYTES
            && self.lines.len() < MAX_CSV_ROW_LINES
        {
            match self.reader.next()? {
                Some((line, line_break)) => self.push(&line, line_break),
                None => self.is_at_end = true,
            }
        }
        Ok(!self.lines.is_empty())
    }

    fn push(&mut self, line: &[u8], line_break: &str) {
        let mut span = Span {
            is_too_long: line.len() > MAX_CSV_ROW_BYTES,
            ..Span::default()
        };
        let start = self.text.len();
        // A byte order mark begins another file, which may have another charset.
        let mark = line
            .windows(BOM.len())
            .position(|bytes| bytes == BOM.as_bytes());
        let parts: [&[u8]; 2] = line.split_at(mark.unwrap_or_default()).into();
        for part in parts {
            let charset = self.charset.for_line(part);
            let (text, has_errors) = charset.decode_without_bom_handling(part);
            self.text.push_str(&text);
            span.has_invalid_bytes |= has_errors;
            if charset != UTF_8 {
                span.charset = Some(charset);
            }
        }
        self.text.push_str(line_break);
        span.bytes = self.text.len() - start;
        self.lines.push_back(span);
    }

    /// Removes `bytes` of the text, and the line break after them if there is one.
    pub(super) fn consume(&mut self, mut bytes: usize) -> Span {
        let mut span = Span::default();
        let is_whole_line = self.text()[bytes..].starts_with(LINE_BREAKS);
        while let Some(line) = self.lines.front_mut() {
            span.charset = span.charset.or(line.charset);
            span.has_invalid_bytes |= line.has_invalid_bytes;
            span.is_too_long |= line.is_too_long;
            let rest = bytes.checked_sub(line.bytes);
            if rest.is_none() && !is_whole_line {
                line.bytes -= bytes;
                span.bytes += bytes;
                break;
            }
            span.bytes += line.bytes;
            self.lines.pop_front();
            self.line_number += 1;
            let Some(rest) = rest else { break };
            bytes = rest;
        }
        self.position += span.bytes;
        span
    }
}
