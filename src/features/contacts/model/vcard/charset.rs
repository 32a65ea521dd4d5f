//! Decodes the lines of a vCard file: each by its own `CHARSET`, or else by the charset of the file.

use std::io::{self, BufRead, BufReader};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use grapevine_table::{Decoded, WrongCharset, file_charset};

use super::{
    content_line::Line,
    head::{Head, head, split_line},
    text::from_quoted_printable,
    unfolder::{BEGIN, LineUnfolder, MAX_CARD_BYTES},
};

/// The charsets of the lines that name none.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileCharset {
    pub(super) file: &'static Encoding,
    /// A byte order mark says nothing about the bytes of a quoted-printable value.
    quoted_printable: &'static Encoding,
}

impl FileCharset {
    pub(crate) const UTF_8: Self = Self {
        file: UTF_8,
        quoted_printable: UTF_8,
    };

    /// `start` is the beginning of the file.
    pub(super) fn new(start: &[u8], declared: Option<&'static Encoding>) -> io::Result<Self> {
        Ok(Self {
            file: file_charset(start, declared)?,
            quoted_printable: declared.map_or(UTF_8, Encoding::output_encoding),
        })
    }

    /// Returns the bytes to split into lines. UTF-16 has other line breaks, so it arrives as UTF-8.
    pub(super) fn open<'a>(
        self,
        file: impl BufRead + Send + 'a,
    ) -> io::Result<Box<dyn BufRead + Send + 'a>> {
        if ![UTF_16BE, UTF_16LE].contains(&self.file) {
            return Ok(Box::new(file));
        }
        Ok(Box::new(BufReader::new(Decoded::new(
            file,
            Some(self.file),
        )?)))
    }

    /// Reads all lines, and fails with [`WrongCharset`] if one does not fit.
    pub(super) fn check(self, file: impl BufRead + Send) -> io::Result<()> {
        let mut lines = LineUnfolder::new(file);
        let mut cards = 0;
        while let Some(line) = lines.next()? {
            cards += usize::from(line == BEGIN);
            let (charset, is_wrong) = match undeclared_value(&line) {
                Some(value) => (self.quoted_printable, !fits(self.quoted_printable, &value)),
                None => (self.file, self.decode(&line).problem.is_some()),
            };
            // A line that is too long was cut, maybe in a character, and costs only its card.
            if is_wrong && line.len() <= MAX_CARD_BYTES {
                let place = format!("a line of card {}", cards.max(1));
                return Err(WrongCharset::at(place, charset).into());
            }
        }
        Ok(())
    }

    pub(super) fn decode(self, bytes: &[u8]) -> Line {
        if let Some(line) = self.with_charset(bytes) {
            return line;
        }
        let file = self.file.output_encoding();
        // An editor that saves a file as UTF-8 leaves the old `CHARSET` in its lines.
        let is_plain = file == UTF_8 || (bytes.is_ascii() && file.is_ascii_compatible());
        if is_plain && let Ok(text) = str::from_utf8(bytes) {
            return Line::new(text.to_owned());
        }
        let own = own_charset(bytes).filter(|own| fits(own, bytes));
        let charset = own.unwrap_or(file);
        let (text, failed) = charset.decode_without_bom_handling(bytes);
        Line {
            text: text.into_owned(),
            bytes: (charset != UTF_8 || failed).then(|| bytes.to_vec()),
            problem: failed.then(|| format!("the line is not valid {}", charset.name())),
        }
    }

    /// Adds the charset to a quoted-printable line, which is decoded later.
    fn with_charset(self, line: &[u8]) -> Option<Line> {
        let charset = Some(self.quoted_printable).filter(|charset| *charset != UTF_8)?;
        undeclared_value(line)?;
        let (head, value) = split_line(str::from_utf8(line).ok()?)?;
        Some(Line {
            text: format!("{head};CHARSET={}:{value}", charset.name()),
            bytes: Some(line.into()),
            problem: None,
        })
    }
}

/// Converts a card from a phone to UTF-8 if it is in UTF-16. Nobody can be asked for its charset,
/// but it begins with a mark or with a letter of ASCII.
pub(crate) fn from_utf16(card: &[u8]) -> Option<String> {
    let charset = match card {
        [0xff, 0xfe, ..] | [_, 0, ..] => UTF_16LE,
        [0xfe, 0xff, ..] | [0, ..] => UTF_16BE,
        _ => return None,
    };
    Some(charset.decode(card).0.into_owned())
}

fn fits(charset: &'static Encoding, bytes: &[u8]) -> bool {
    !charset.decode_without_bom_handling(bytes).1
}

fn own_charset(line: &[u8]) -> Option<&'static Encoding> {
    let charset = Head::read(head(line)?).charset?;
    Encoding::for_label(charset.as_bytes()).filter(|charset| charset.is_ascii_compatible())
}

/// Returns the bytes of a quoted-printable value that is not UTF-8 and names no charset.
fn undeclared_value(line: &[u8]) -> Option<Vec<u8>> {
    let head = head(line)?;
    let value = Some(&line[head.len() + 1..]).filter(|value| value.contains(&b'='))?;
    let head = Head::read(head);
    if !head.quoted_printable || head.charset.is_some() {
        return None;
    }
    let bytes = from_quoted_printable(str::from_utf8(value).ok()?.trim_end_matches('='))?;
    str::from_utf8(&bytes).is_err().then_some(bytes)
}
