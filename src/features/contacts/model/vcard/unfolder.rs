//! Joins the folded lines of a vCard file, and splits the lines where two files meet.

use std::{collections::VecDeque, io, mem};

use super::{
    head::{Head, head},
    line_reader::{BOM, LineReader},
};

/// Maximum number of bytes of one card.
pub(crate) const MAX_CARD_BYTES: usize = 8 * 1_024 * 1_024;
pub(super) const BEGIN: &[u8] = b"BEGIN:VCARD";
pub(super) const END: &[u8] = b"END:VCARD";

/// Joins folded lines, quoted-printable soft breaks and base64 data without folding.
pub(super) struct LineUnfolder<'a> {
    reader: LineReader<'a>,
    /// True if `\r` alone ends a line, as in some old files. Each card decides with its first line.
    is_return_a_break: bool,
    /// The line so far. The next one may continue it.
    current: Vec<u8>,
    /// The remaining parts of a line that was split; at most two.
    parts: VecDeque<Vec<u8>>,
}

impl<'a> LineUnfolder<'a> {
    pub(super) fn new(reader: impl io::BufRead + Send + 'a) -> Self {
        Self {
            reader: LineReader::new(reader, MAX_CARD_BYTES),
            is_return_a_break: true,
            current: Vec::new(),
            parts: VecDeque::new(),
        }
    }

    /// Returns the next line. The boundaries of a card are exactly [`BEGIN`] and [`END`].
    pub(super) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        if let Some(part) = self.parts.pop_front() {
            return Ok(Some(part));
        }
        let Some(line) = self.unfolded()? else {
            return Ok(None);
        };
        let after_end = strip_prefix(trim(&line), END);
        let rest = after_end.unwrap_or(&line);
        // A note may end with `BEGIN:VCARD` too, but no `VERSION` follows it.
        let before_begin = strip_begin(rest).filter(|before| {
            let has_version = strip_prefix(&self.current, b"VERSION:").is_some();
            trim(before).is_empty() || after_end.is_some() || has_version || is_agent(before)
        });
        if after_end.is_none() && before_begin.is_none() {
            return Ok(Some(line));
        }
        let middle = trim(before_begin.unwrap_or(rest));
        let before_end = strip_suffix(middle, END).filter(|_| after_end.is_none());
        let parts = [
            after_end.map(|_| END),
            Some(before_end.unwrap_or(middle)).filter(|text| !text.is_empty()),
            before_end.map(|_| END),
            before_begin.map(|_| BEGIN),
        ];
        self.parts
            .extend(parts.into_iter().flatten().map(<[u8]>::to_vec));
        Ok(self.parts.pop_front())
    }

    fn unfolded(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some(line) = self.physical()? {
            if has_soft_break(&self.current) && !is_boundary(&line) {
                self.current.pop();
                extend(&mut self.current, &line);
            } else if let Some((b' ' | b'\t', rest)) = line.split_first() {
                extend(&mut self.current, rest);
            } else if continues_base64(&self.current, &line) {
                extend(&mut self.current, &line);
            } else {
                let complete = mem::replace(&mut self.current, line);
                if !trim(&complete).is_empty() {
                    return Ok(Some(complete));
                }
            }
        }
        let last = mem::take(&mut self.current);
        Ok((!trim(&last).is_empty()).then_some(last))
    }

    /// Returns the next line without its line break and its byte order mark.
    fn physical(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        while let Some((part, line_break)) = self.reader.next()? {
            extend(
                &mut line,
                part.strip_prefix(BOM.as_bytes()).unwrap_or(&part),
            );
            if strip_begin(&part).is_some() || is_boundary(&part) {
                self.is_return_a_break = line_break == "\r";
            }
            if line_break != "\r" || self.is_return_a_break || line.is_empty() {
                return Ok(Some(line));
            }
            extend(&mut line, b"\r");
        }
        Ok((!line.is_empty()).then_some(line))
    }
}

/// Returns true if the line begins or ends a card.
pub(crate) fn is_boundary(line: &[u8]) -> bool {
    let line = trim(line);
    strip_prefix(line, END).is_some() || strip_begin(line).is_some_and(<[u8]>::is_empty)
}

/// Returns true for an `AGENT` without a value. A card after it belongs to it (vCard 2.1, section
/// 2.4.3).
pub(super) fn is_agent(line: &[u8]) -> bool {
    let name = line.split(|byte| b":;".contains(byte)).next();
    let name = name.and_then(|name| name.rsplit(|byte| *byte == b'.').next());
    name.is_some_and(|name| name.eq_ignore_ascii_case(b"AGENT"))
        && head(line).is_some_and(|head| head.len() + 1 == line.trim_ascii_end().len())
}

/// Returns the text before the `BEGIN:VCARD` at the end of `line`.
pub(super) fn strip_begin(line: &[u8]) -> Option<&[u8]> {
    let line = strip_suffix(trim(line), b"VCARD")?;
    strip_suffix(line.trim_ascii_end(), b"BEGIN:")
}

/// Removes spaces, byte order marks, and the bytes with which old programs end a file.
fn trim(mut line: &[u8]) -> &[u8] {
    loop {
        line = match line {
            [0xef, 0xbb, 0xbf, rest @ ..]
            | [rest @ .., 0xef, 0xbb, 0xbf]
            | [..=b' ', rest @ ..]
            | [rest @ .., ..=b' '] => rest,
            _ => return line,
        };
    }
}

fn strip_prefix<'a>(line: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    let (start, rest) = line.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn strip_suffix<'a>(line: &'a [u8], suffix: &[u8]) -> Option<&'a [u8]> {
    let (rest, end) = line.split_at(line.len().checked_sub(suffix.len())?);
    end.eq_ignore_ascii_case(suffix).then_some(rest)
}

/// Adds `bytes` to a line, up to one byte more than a card may have.
fn extend(line: &mut Vec<u8>, bytes: &[u8]) {
    let free = (MAX_CARD_BYTES + 1).saturating_sub(line.len());
    line.extend_from_slice(&bytes[..bytes.len().min(free)]);
}

/// Returns true if the line is quoted-printable and ends with a soft line break.
fn has_soft_break(line: &[u8]) -> bool {
    line.ends_with(b"=") && head(line).is_some_and(|head| Head::read(head).quoted_printable)
}

fn continues_base64(line: &[u8], next: &[u8]) -> bool {
    let digits = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    !next.is_empty()
        && next.iter().all(digits)
        && head(line).is_some_and(|head| Head::read(head).base64)
}
