//! Turns the bytes of a file into text: by its byte order mark, by the declared charset, or else as
//! UTF-8. Nothing is guessed, because a wrong guess changes letters without a sign.

use std::io::{self, BufRead, Read};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use encoding_rs_rw::{DecodingReader, MalformedError};

/// A name that no charset has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is not a known charset: use a name such as utf-8 or windows-1252")]
pub struct UnknownCharset(String);

/// Returns the charset with this name.
pub fn parse_charset(label: &str) -> Result<&'static Encoding, UnknownCharset> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or_else(|| UnknownCharset(label.to_owned()))
}

/// Bytes that do not fit the charset of their file. A reader returns it inside an [`io::Error`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place} is not valid {}. {advice}", charset.name())]
pub struct WrongCharset {
    place: String,
    charset: &'static Encoding,
    advice: &'static str,
}

impl WrongCharset {
    /// `place` says where the bytes are, such as `line 3`.
    #[must_use]
    pub fn at(place: String, charset: &'static Encoding) -> Self {
        let advice = if charset == UTF_8 {
            "Name the character set of the file; for Excel, it is usually --charset windows-1252"
        } else {
            "Name another character set with --charset"
        };
        Self {
            place,
            charset,
            advice,
        }
    }
}

impl From<WrongCharset> for io::Error {
    fn from(error: WrongCharset) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Returns the charset of a file that begins with `start`.
pub fn file_charset(
    start: &[u8],
    declared: Option<&'static Encoding>,
) -> Result<&'static Encoding, WrongCharset> {
    let marked = Encoding::for_bom(start).map(|(charset, _)| charset);
    let charset = marked.or(declared).unwrap_or(UTF_8);
    // UTF-16 without a mark is often valid UTF-8, but no text begins with a control character.
    let advice = match start {
        [0, b' '..=b'~', ..] if charset != UTF_16BE => "Try --charset utf-16be",
        [b' '..=b'~', 0, ..] if charset != UTF_16LE => "Try --charset utf-16le",
        [..=8, _, ..] | [_, ..=8, ..] if charset == UTF_8 => {
            "If it is text, try --charset utf-16le"
        }
        _ => return Ok(charset),
    };
    let error = WrongCharset::at("the file".to_owned(), charset);
    Err(WrongCharset { advice, ..error })
}

/// Reads a file as UTF-8, without its byte order mark. It fails with [`WrongCharset`].
pub struct Decoded<R> {
    reader: DecodingReader<R>,
    charset: &'static Encoding,
    line: usize,
}

impl<R: BufRead> Decoded<R> {
    /// Begins to read `file`.
    pub fn new(mut file: R, declared: Option<&'static Encoding>) -> io::Result<Self> {
        let charset = file_charset(file.fill_buf()?, declared)?;
        Ok(Self {
            reader: DecodingReader::new(file, charset.new_decoder_with_bom_removal()),
            charset,
            line: 1,
        })
    }

    /// The charset that the file is read in.
    pub const fn charset(&self) -> &'static Encoding {
        self.charset
    }
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.reader.read(buffer) {
            Ok(count) => {
                self.line += buffer[..count].split(|byte| *byte == b'\n').count() - 1;
                Ok(count)
            }
            Err(error) if MalformedError::wrapped_in(&error).is_some() => {
                Err(WrongCharset::at(format!("line {}", self.line), self.charset).into())
            }
            error => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], charset: Option<&str>) -> Result<String, String> {
        let charset = charset.map(|name| parse_charset(name).expect("the charset is known"));
        let text = Decoded::new(bytes, charset).and_then(io::read_to_string);
        text.map_err(|error| error.to_string())
    }

    #[test]
    fn a_mark_decides_before_the_declared_charset() {
        for (bytes, charset) in [
            (&b"\xc2\xa325"[..], None),
            (b"\xa325", Some("windows-1252")),
            (b"\xef\xbb\xbf\xc2\xa325", Some("windows-1252")),
            (b"\xff\xfe\xa3\x002\x005\x00", Some("utf-8")),
            (b"\x00\xa3\x002\x005", Some("utf-16be")),
        ] {
            assert_eq!(read(bytes, charset).as_deref(), Ok("£25"));
        }
    }

    #[test]
    fn bytes_that_do_not_fit_are_refused_with_their_line_and_the_flag() {
        for (bytes, charset, part) in [
            (&b"a\nb\n\xa325"[..], None, "line 3 is not valid UTF-8"),
            (b"a\xc2", None, "--charset windows-1252"),
            (b"i\0d\0", None, "--charset utf-16le"),
            (b"\0i\0d", Some("utf-16"), "--charset utf-16be"),
            (b"\x18\x04\x3c\x04", None, "--charset utf-16le"),
            (b"a\x81", Some("shift_jis"), "not valid Shift_JIS"),
        ] {
            let message = read(bytes, charset).expect_err("the bytes do not fit");
            assert!(message.contains(part), "{message}");
        }
    }
}
