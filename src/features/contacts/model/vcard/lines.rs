//! Splits vCard files into cards of unfolded lines in UTF-8.
//!
//! It joins folded lines, quoted-printable soft breaks and base64 data without folding, finds where
//! cards begin and end (a card may contain another one as its `AGENT`), and decodes charsets.

use std::{
    io::{self, BufRead},
    mem,
};

use encoding_rs::Encoding;

use super::decoder::decoded;

/// Maximum number of bytes of one card.
pub(crate) const MAX_CARD_BYTES: usize = 8 * 1_024 * 1_024;
/// The colon after the name and the parameters must be within this many bytes.
const MAX_HEAD_BYTES: usize = 8 * 1_024;

/// The reason why a file cannot be read at all. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableFile {
    /// The file has no `BEGIN:VCARD`.
    #[error("the file has no vCard: it needs a line BEGIN:VCARD")]
    NoCard,
    /// The declared charset of the file is unknown.
    #[error("{0} is not a known charset: use a name such as utf-8 or windows-1252")]
    Charset(String),
    /// The file has more cards than the caller allows.
    #[error("the file has more than {0} vCards")]
    TooManyCards(usize),
}

/// Returns the charset with this name.
pub fn read_charset(label: &str) -> Result<&'static Encoding, UnreadableFile> {
    Encoding::for_label(label.as_bytes()).ok_or_else(|| UnreadableFile::Charset(label.to_owned()))
}

/// The lines of a card, without its `BEGIN` and `END`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RawCard {
    pub(crate) lines: Vec<Line>,
    /// The reason why the whole card is rejected.
    pub(crate) problem: Option<String>,
    bytes: usize,
}

/// An unfolded content line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// The text in UTF-8, with replacement characters for bytes that could not be decoded.
    pub(crate) text: String,
    /// The original bytes, if the line was decoded from another charset.
    pub(crate) bytes: Option<Vec<u8>>,
    /// The reason why the line is rejected.
    pub(crate) problem: Option<String>,
}

/// Reads a file card by card. Only one card is in memory at a time.
pub(crate) struct RawCards<'a> {
    lines: LineUnfolder<Box<dyn BufRead + Send + 'a>>,
    /// The declared charset of the file, if lines must still be decoded from it.
    declared: Option<&'static Encoding>,
    stray_lines: usize,
    /// The card whose lines are being read.
    open: Option<RawCard>,
    /// The number of cards that are open inside the current one.
    nested: usize,
}

impl<'a> RawCards<'a> {
    /// `charset` is the declared charset of the whole file, if there is one.
    pub(crate) fn new(
        reader: impl BufRead + Send + 'a,
        charset: Option<&str>,
    ) -> Result<Self, UnreadableFile> {
        let declared = charset.map(read_charset).transpose()?;
        // Lines are decoded one by one later. Only charsets that are not compatible with ASCII must
        // be decoded first, because their line breaks cannot be found otherwise.
        let (reader, is_decoded) =
            decoded(reader, declared, |encoding| !encoding.is_ascii_compatible());
        Ok(Self {
            lines: LineUnfolder {
                reader,
                separator: None,
                current: Vec::new(),
            },
            declared: declared.filter(|_| !is_decoded),
            stray_lines: 0,
            open: None,
            nested: 0,
        })
    }

    /// Returns the next card; `None` at the end. Fails only if the reader fails.
    pub(crate) fn next(&mut self) -> io::Result<Option<RawCard>> {
        while let Some(line) = self.lines.next()? {
            if let Some(card) = self.take(&line) {
                return Ok(Some(card));
            }
        }
        let mut last = self.open.take();
        if let Some(card) = &mut last {
            card.problem = Some("the file ends before the END:VCARD of this card".to_owned());
        }
        Ok(last)
    }

    /// Adds a line to the current card. Returns a card if it ends here.
    fn take(&mut self, line: &[u8]) -> Option<RawCard> {
        let begins = is_line(line, b"BEGIN:VCARD");
        let ends = is_line(line, b"END:VCARD");
        let Some(card) = &mut self.open else {
            if begins {
                self.open = Some(RawCard::default());
            } else {
                self.stray_lines += 1;
            }
            return None;
        };
        if let Some(head) = agent_with_card(line) {
            if self.nested == 0 {
                card.push(head, self.declared);
                card.extend_agent(b"BEGIN:VCARD");
            } else {
                card.extend_agent(line);
            }
            self.nested += 1;
        } else if begins && (self.nested > 0 || card.awaits_agent()) {
            self.nested += 1;
            card.extend_agent(line);
        } else if begins {
            card.problem = Some("the card has no END:VCARD".to_owned());
            return self.open.replace(RawCard::default());
        } else if self.nested > 0 {
            self.nested -= usize::from(ends);
            card.extend_agent(line);
        } else if ends {
            return self.open.take();
        } else {
            card.push(line, self.declared);
        }
        None
    }

    /// The number of lines so far that are outside of any card.
    pub(crate) const fn stray_lines(&self) -> usize {
        self.stray_lines
    }
}

/// Joins the folded lines of a file.
struct LineUnfolder<R> {
    reader: R,
    /// The last byte of each line break, known after the first line. Some old programs write only
    /// `\r`.
    separator: Option<u8>,
    /// The line so far. The next one may continue it.
    current: Vec<u8>,
}

impl<R: BufRead> LineUnfolder<R> {
    fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some(line) = self.physical()? {
            let ends = line.iter().rev().take_while(|byte| **byte == b'\r');
            let physical = &line[..line.len() - ends.count()];
            if has_soft_break(&self.current) && !is_boundary(physical) {
                self.current.pop();
                extend(&mut self.current, physical);
            } else if let Some((b' ' | b'\t', rest)) = physical.split_first() {
                extend(&mut self.current, rest);
            } else if continues_base64(&self.current, physical) {
                extend(&mut self.current, physical);
            } else {
                let complete = mem::replace(&mut self.current, physical.to_vec());
                if !complete.is_empty() {
                    return Ok(Some(complete));
                }
            }
        }
        let last = mem::take(&mut self.current);
        Ok((!last.is_empty()).then_some(last))
    }

    /// Returns the next line without its line break. A line that is too long for a card is cut, but
    /// stays too long.
    fn physical(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let mut any = false;
        loop {
            let buffer = self.reader.fill_buf()?;
            if buffer.is_empty() {
                return Ok(any.then_some(line));
            }
            any = true;
            let ends = |byte: &u8| match self.separator {
                Some(separator) => *byte == separator,
                None => matches!(byte, b'\n' | b'\r'),
            };
            let Some(end) = buffer.iter().position(ends) else {
                let bytes = buffer.len();
                extend(&mut line, buffer);
                self.reader.consume(bytes);
                continue;
            };
            extend(&mut line, &buffer[..end]);
            let found = buffer[end];
            self.reader.consume(end + 1);
            if self.separator.is_none() {
                self.separator = Some(self.separator_after(found)?);
            }
            return Ok(Some(line));
        }
    }

    /// Returns the line separator of the file, if the first line ends with `byte`. It is `\n`, even
    /// if there are one or more `\r` before it.
    fn separator_after(&mut self, byte: u8) -> io::Result<u8> {
        if byte == b'\n' {
            return Ok(byte);
        }
        loop {
            match self.reader.fill_buf()?.first() {
                Some(b'\r') => self.reader.consume(1),
                Some(b'\n') => {
                    self.reader.consume(1);
                    return Ok(b'\n');
                }
                Some(_) | None => return Ok(byte),
            }
        }
    }
}

/// Adds `bytes` to a line, up to one byte more than a card may have.
fn extend(line: &mut Vec<u8>, bytes: &[u8]) {
    let free = (MAX_CARD_BYTES + 1).saturating_sub(line.len());
    line.extend_from_slice(&bytes[..bytes.len().min(free)]);
}

/// Whether the line is quoted-printable and ends with a soft line break.
fn has_soft_break(line: &[u8]) -> bool {
    line.ends_with(b"=") && head(line).is_some_and(|head| Head::read(head).quoted_printable)
}

fn continues_base64(line: &[u8], next: &[u8]) -> bool {
    let digits = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    !next.is_empty()
        && next.iter().all(digits)
        && head(line).is_some_and(|head| Head::read(head).base64)
}

/// Returns true if the line begins or ends a card.
pub(crate) fn is_boundary(line: &[u8]) -> bool {
    is_line(line, b"BEGIN:VCARD") || is_line(line, b"END:VCARD")
}

/// Returns the part up to the colon of an `AGENT` whose card begins on the same line.
fn agent_with_card(line: &[u8]) -> Option<&[u8]> {
    let name = line.split(|byte| b":;".contains(byte)).next()?;
    let name = name.rsplit(|byte| *byte == b'.').next()?;
    if !name.eq_ignore_ascii_case(b"AGENT") {
        return None;
    }
    let (head, value) = line.split_at(head(line)?.len() + 1);
    is_line(value, b"BEGIN:VCARD").then_some(head)
}

fn is_line(line: &[u8], what: &[u8]) -> bool {
    line.trim_ascii().eq_ignore_ascii_case(what)
}

/// Returns the part before the colon; `None` if there is no colon.
pub(crate) fn head(line: &[u8]) -> Option<&[u8]> {
    let mut quoted = false;
    let end = line.iter().take(MAX_HEAD_BYTES).position(|byte| {
        quoted ^= *byte == b'"';
        *byte == b':' && !quoted
    })?;
    Some(&line[..end])
}

/// Splits a line into its [`head`] and its value.
pub(crate) fn split_line(line: &str) -> Option<(&str, &str)> {
    let end = head(line.as_bytes())?.len();
    Some((&line[..end], &line[end + 1..]))
}

/// The parameters of a line that describe the encoding of its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) quoted_printable: bool,
    pub(crate) base64: bool,
    pub(crate) charset: Option<String>,
}

impl Head {
    pub(crate) fn read(head: &[u8]) -> Self {
        let mut read = Self::default();
        for parameter in head.split(|byte| *byte == b';').skip(1) {
            let text = String::from_utf8_lossy(parameter)
                .trim()
                .to_ascii_uppercase();
            match text.as_str() {
                "QUOTED-PRINTABLE" | "ENCODING=QUOTED-PRINTABLE" => read.quoted_printable = true,
                "BASE64" | "ENCODING=BASE64" | "ENCODING=B" => read.base64 = true,
                _ => {}
            }
            if let Some(charset) = text.strip_prefix("CHARSET=") {
                read.charset = Some(charset.trim_matches('"').to_owned());
            }
        }
        read
    }
}

impl RawCard {
    fn push(&mut self, line: &[u8], declared: Option<&'static Encoding>) {
        if self.fits(line) {
            self.lines.push(Line::decode(line, declared));
        }
    }

    /// Whether the last line is an `AGENT` without a value. Then the next lines are a card that
    /// belongs to it (vCard 2.1, section 2.4.3).
    fn awaits_agent(&self) -> bool {
        self.lines.last().is_some_and(|line| {
            let name = line.text.split([';', ':']).next().unwrap_or_default();
            name.eq_ignore_ascii_case("AGENT") && line.text.trim_end().ends_with(':')
        })
    }

    fn extend_agent(&mut self, line: &[u8]) {
        if self.fits(line)
            && let Some(agent) = self.lines.last_mut()
        {
            agent.text.push('\n');
            agent.text.push_str(&String::from_utf8_lossy(line));
        }
    }

    fn fits(&mut self, line: &[u8]) -> bool {
        self.bytes += line.len();
        let fits = self.bytes <= MAX_CARD_BYTES;
        if !fits {
            self.lines.clear();
            self.problem = Some(format!("the card has more than {MAX_CARD_BYTES} bytes"));
        }
        fits
    }
}

impl Line {
    /// A line that needs no decoding.
    pub(crate) const fn new(text: String) -> Self {
        Self {
            text,
            bytes: None,
            problem: None,
        }
    }

    /// Decodes a line: as UTF-8 if it is valid, else from the charset that the line declares, else
    /// from that of the file. Other charsets are not guessed.
    fn decode(bytes: &[u8], declared: Option<&'static Encoding>) -> Self {
        let own = || {
            let charset = Head::read(head(bytes)?).charset?;
            Encoding::for_label(charset.as_bytes()).filter(|charset| charset.is_ascii_compatible())
        };
        let encoding = match core::str::from_utf8(bytes) {
            // If the file declares another charset, a line with other characters than ASCII is
            // decoded from it, even if it is valid UTF-8.
            Ok(text) if text.is_ascii() || declared.is_none() => {
                return Self::new(text.to_owned());
            }
            Ok(_) | Err(_) => own().or(declared),
        };
        let (text, failed) = encoding.map_or_else(
            || (String::from_utf8_lossy(bytes), true),
            |encoding| encoding.decode_without_bom_handling(bytes),
        );
        Self {
            text: text.into_owned(),
            bytes: Some(bytes.to_vec()),
            problem: failed.then(|| "the line is not UTF-8: declare its charset".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], charset: Option<&str>) -> Vec<RawCard> {
        let mut at_once = RawCards::new(bytes, charset).expect("the charset is known");
        // The result must not depend on how many bytes are read at once.
        let trickle = io::BufReader::with_capacity(3, bytes);
        let mut pieces = RawCards::new(trickle, charset).expect("the charset is known");
        let mut cards = Vec::new();
        while let Some(card) = at_once.next().expect("memory can be read") {
            assert_eq!(
                pieces.next().expect("memory can be read"),
                Some(card.clone())
            );
            cards.push(card);
        }
        assert_eq!(pieces.next().expect("memory can be read"), None);
        assert_eq!(pieces.stray_lines(), at_once.stray_lines());
        cards
    }

    fn lines(bytes: &[u8]) -> Vec<String> {
        let cards = read(bytes, None);
        let texts = cards[0].lines.iter().map(|line| line.text.clone());
        texts.collect()
    }

    fn card(lines: &[u8]) -> Vec<u8> {
        [b"BEGIN:VCARD\r\n", lines, b"END:VCARD\r\n"].concat()
    }

    #[test]
    fn a_character_that_is_split_by_folding_is_read() {
        let folded = card(b"FN:Nguy\xe1\xbb\r\n \x85n\r\n");
        assert_eq!(lines(&folded), ["FN:Nguy\u{1ec5}n"]);
    }

    #[test]
    fn a_soft_line_break_does_not_join_the_end_of_the_card() {
        let soft = card(b"NOTE;ENCODING=QUOTED-PRINTABLE:one=\r\ntwo=\r\n");
        assert_eq!(lines(&soft), ["NOTE;ENCODING=QUOTED-PRINTABLE:onetwo="]);
        let plain = card(b"NOTE:1+1=\r\nFN:Ada\r\n");
        assert_eq!(lines(&plain), ["NOTE:1+1=", "FN:Ada"]);
    }

    #[test]
    fn base64_without_folding_is_one_line() {
        let photo = card(b"PHOTO;BASE64:\r\nAAAA\r\nBBB=\r\n\r\nFN:Ada\r\n");
        assert_eq!(lines(&photo), ["PHOTO;BASE64:AAAABBB=", "FN:Ada"]);
    }

    #[test]
    fn a_nested_card_belongs_to_its_agent() {
        let agent = card(b"AGENT:\r\nBEGIN:VCARD\r\nFN:Friday\r\nEND:VCARD\r\nFN:Crusoe\r\n");
        let nested = "AGENT:\nBEGIN:VCARD\nFN:Friday\nEND:VCARD";
        assert_eq!(lines(&agent), [nested, "FN:Crusoe"]);
    }

    #[test]
    fn lines_are_decoded_from_their_declared_charset() {
        let latin = card(b"FN;CHARSET=ISO-8859-1:Andr\xe9\r\n");
        assert_eq!(lines(&latin), ["FN;CHARSET=ISO-8859-1:Andr\u{e9}"]);
        let silent = read(&card(b"FN:Andr\xe9\r\n"), None);
        assert!(silent[0].lines[0].problem.is_some());
        let file = read(&card(b"FN:Andr\xe9\r\n"), Some("windows-1252"));
        assert_eq!(file[0].lines[0].text, "FN:Andr\u{e9}");
    }

    #[test]
    fn utf16_files_are_recognized_by_their_byte_order_mark() {
        let text = "\u{feff}BEGIN:VCARD\r\nFN:Zo\u{eb}\r\nEND:VCARD\r\n";
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(lines(&bytes), ["FN:Zo\u{eb}"]);
    }

    #[test]
    fn a_card_without_an_end_is_reported() {
        let cards = read(b"BEGIN:VCARD\nFN:A\nBEGIN:VCARD\nFN:B\n", None);
        assert!(cards.iter().all(|card| card.problem.is_some()));
        assert_eq!(cards.len(), 2);
    }

    #[test]
    fn all_kinds_of_line_breaks_are_read() {
        assert_eq!(lines(b"BEGIN:VCARD\rFN:A\rEND:VCARD\r"), ["FN:A"]);
        assert_eq!(lines(b"BEGIN:VCARD\nFN:A\nEND:VCARD"), ["FN:A"]);
    }

    #[test]
    fn a_very_long_line_uses_a_limited_amount_of_memory() {
        let huge = card(&[&b"NOTE:"[..], &vec![b'x'; 3 * MAX_CARD_BYTES], b"\r\n"].concat());
        let file = [&huge[..], &card(b"FN:B\r\n")].concat();
        let mut lines = LineUnfolder {
            reader: &file[..],
            separator: None,
            current: Vec::new(),
        };
        while let Some(line) = lines.physical().expect("memory can be read") {
            assert!(line.len() <= MAX_CARD_BYTES + 1);
        }
        let cards = read(&file, None);
        assert!(cards[0].problem.is_some() && cards[0].lines.is_empty());
        assert_eq!(cards[1].lines[0].text, "FN:B", "the next card is complete");
    }
}
