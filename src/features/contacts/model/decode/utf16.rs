//! Converts the parts of a file that are UTF-16 to UTF-8, so that their line breaks can be found.

use std::io::{self, Read};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// The number of bytes that are converted at a time.
const CHUNK_BYTES: usize = 32 * 1_024;
/// The number of bytes after a position that show whether another file begins there.
const LOOKAHEAD_BYTES: usize = 1_024;
/// The number of characters at the start of a file that show whether it is UTF-16.
const SNIFFED_CHARS: usize = 32;

/// A buffered reader that converts UTF-16, and passes all other bytes on.
pub(super) struct Utf16Reader<R> {
    reader: R,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The number of bytes of `output` that were consumed.
    position: usize,
    /// The byte order at the start of `input`; `None` outside of UTF-16.
    order: Option<&'static Encoding>,
    pub(super) marked_charset: Option<&'static Encoding>,
    is_started: bool,
}

impl<R: Read> Utf16Reader<R> {
    pub(super) fn new(reader: R, declared: Option<&'static Encoding>) -> Self {
        Self {
            reader,
            input: Vec::new(),
            output: Vec::new(),
            position: 0,
            order: declared.filter(|charset| [UTF_16BE, UTF_16LE].contains(charset)),
            marked_charset: None,
            is_started: false,
        }
    }

    pub(super) fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.position == self.output.len() {
            self.convert_chunk()?;
        }
        Ok(&self.output[self.position..])
    }

    pub(super) const fn consume(&mut self, bytes: usize) {
        self.position += bytes;
    }

    fn convert_chunk(&mut self) -> io::Result<()> {
        let missing = CHUNK_BYTES + LOOKAHEAD_BYTES - self.input.len();
        let mut reader = self.reader.by_ref().take(missing as u64);
        reader.read_to_end(&mut self.input)?;
        if !self.is_started {
            self.is_started = true;
            let mark = Encoding::for_bom(&self.input).map(|(charset, _)| charset);
            self.marked_charset = mark.or_else(|| sniff(&self.input)).or(self.order);
            self.order = self.marked_charset.filter(|charset| *charset != UTF_8);
        }
        let mut is_line_start = self.output.ends_with(b"\n");
        self.output.clear();
        self.position = 0;
        let end = self.input.len().min(CHUNK_BYTES);
        let mut offset = 0;
        // UTF-16 cannot begin without a zero byte.
        if self.order.is_none() && !self.input.contains(&0) {
            self.output.extend_from_slice(&self.input[..end]);
            offset = end;
        }
        while offset < end {
            let rest = &self.input[offset..];
            let current = self.order.filter(|_| !ends_utf16(rest, is_line_start));
            self.order = begins_utf16(rest).or(current);
            offset += push_char(&mut self.output, rest, self.order);
            is_line_start = self.output.ends_with(b"\n");
        }
        self.input.drain(..offset);
        Ok(())
    }
}

/// Adds the first character of `input` to `output`, and returns its length in `input`.
fn push_char(output: &mut Vec<u8>, input: &[u8], order: Option<&'static Encoding>) -> usize {
    let units = input.as_chunks::<2>().0.iter().map(|unit| {
        if order == Some(UTF_16BE) {
            u16::from_be_bytes(*unit)
        } else {
            u16::from_le_bytes(*unit)
        }
    });
    let Some(character) = order.and_then(|_| char::decode_utf16(units).next()) else {
        output.push(input[0]);
        return 1;
    };
    let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
    output.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    2 * character.len_utf16()
}

/// Returns the byte order if a file in UTF-16 begins here.
fn begins_utf16(bytes: &[u8]) -> Option<&'static Encoding> {
    match bytes {
        [0xff, 0xfe, 1..=0x7f, 0, _, 0, ..] | [b'B', 0, b'E', 0, b'G', 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, 0, 1..=0x7f, 0, ..] | [0, b'B', 0, b'E', 0, b'G', ..] => Some(UTF_16BE),
        _ => None,
    }
}

/// Returns true if another file begins here, maybe after a line break of single bytes.
fn ends_utf16(bytes: &[u8], is_line_start: bool) -> bool {
    let bytes = &bytes[..bytes.len().min(LOOKAHEAD_BYTES)];
    let text = bytes.strip_prefix(b"\r").unwrap_or(bytes);
    let text = text.strip_prefix(b"\n").unwrap_or(text);
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    let is_header = || {
        let is_ascii = text.get(..8).is_some_and(<[u8]>::is_ascii);
        is_ascii && !text.contains(&0) && text.contains(&b'\n')
    };
    let is_marked = matches!(text, [0xfe | 0xff, ..]) && begins_utf16(text).is_some();
    is_marked || text.starts_with(b"BEGIN:VCARD") || (is_line_start && is_header())
}

/// Recognizes UTF-16 by the zero byte in each ASCII character. Other text has no zero bytes.
fn sniff(start: &[u8]) -> Option<&'static Encoding> {
    // A byte order mark begins another file.
    let start = start.split(|byte| *byte >= 0xfe).next()?;
    let (units, _) = start.as_chunks::<2>();
    let units = &units[..units.len().min(SNIFFED_CHARS)];
    let is_ascii = |high: usize| {
        let ascii = units
            .iter()
            .filter(|unit| unit[high] == 0 && unit[1 - high] != 0);
        ascii.count() > units.len() / 2
    };
    let found = [(0, UTF_16BE), (1, UTF_16LE)];
    let found = found.into_iter().find(|(high, _)| is_ascii(*high));
    found.map(|(_, encoding)| encoding)
}
