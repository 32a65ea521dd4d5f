//! Splits vCard files into cards of unfolded lines in UTF-8.
//!
//! It finds where cards begin and end (a card may contain another one as its `AGENT`). The lines of
//! two people never end in one card.

use std::io;

use super::{
    charset::FileCharset,
    content_line::Line,
    text::begins,
    unfolder::{BEGIN, END, LineUnfolder, MAX_CARD_BYTES, is_agent, strip_begin},
};
use crate::excerpt::{MAX_EXCERPT_CHARS, excerpt};

/// The reason why a file cannot be read at all. No state changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableFile {
    /// The file has no `BEGIN:VCARD`.
    #[error("the file has no vCard: it needs a line BEGIN:VCARD. For a table, use --format csv")]
    NoCard,
    /// The bytes do not fit the charset, or it is unknown.
    #[error("{0}")]
    Charset(String),
    /// The file has more cards than the caller allows.
    #[error("the file has more than {0} vCards")]
    TooManyCards(usize),
}

/// The lines of a card, without its `BEGIN` and `END`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RawCard {
    pub(crate) lines: Vec<Line>,
    /// The reason why the whole card is rejected.
    pub(crate) problem: Option<String>,
    bytes: usize,
}

/// Reads a file card by card. Only one card is in memory at a time.
pub(crate) struct RawCards<'a> {
    lines: LineUnfolder<'a>,
    pub(super) charset: FileCharset,
    /// The number of lines so far that are outside of any card.
    pub(super) stray_lines: usize,
    /// The first stray lines since the last card that may describe a person.
    stray_person: Vec<String>,
    has_cards: bool,
    /// The card whose lines are being read.
    open: Option<RawCard>,
    /// The number of cards that are open inside the current one.
    nested: usize,
    /// True if the last line was an `AGENT` without a value.
    awaits_agent: bool,
}

impl<'a> RawCards<'a> {
    pub(crate) fn new(reader: impl io::BufRead + Send + 'a, charset: FileCharset) -> Self {
        Self {
            lines: LineUnfolder::new(reader),
            charset,
            stray_lines: 0,
            stray_person: Vec::new(),
            has_cards: false,
            open: None,
            nested: 0,
            awaits_agent: false,
        }
    }

    /// Returns the next card; `None` at the end. Fails only if the reader fails.
    pub(crate) fn next(&mut self) -> io::Result<Option<RawCard>> {
        while let Some(line) = self.lines.next()? {
            if let Some(mut card) = self.take(&line) {
                if card.has_two_people() {
                    let problem =
                        "two cards run together: put END:VCARD and BEGIN:VCARD between them";
                    card.problem = Some(problem.to_owned());
                }
                return Ok(Some(card));
            }
        }
        let mut last = self.open.take();
        if let Some(card) = &mut last {
            card.problem = Some("the file ends before the END:VCARD of this card".to_owned());
        }
        Ok(last.or_else(|| self.reject_stray_person().filter(|_| self.has_cards)))
    }

    fn add_stray_line(&mut self, line: &[u8]) {
        self.stray_lines += 1;
        let text = self.charset.decode(line).text;
        let name = text
            .split_once([':', ';'])
            .and_then(|(name, _)| name.rsplit('.').next());
        let name = name.unwrap_or_default().to_ascii_uppercase();
        let bytes: usize = self.stray_person.iter().map(String::len).sum();
        if ["FN", "N", "ORG", "TEL", "EMAIL"].contains(&&*name) && bytes < MAX_EXCERPT_CHARS {
            self.stray_person.push(text);
        }
    }

    fn reject_stray_person(&mut self) -> Option<RawCard> {
        let text = excerpt(&std::mem::take(&mut self.stray_person));
        (!text.is_empty()).then(|| RawCard {
            problem: Some(format!("BEGIN:VCARD is missing before these lines: {text}")),
            ..RawCard::default()
        })
    }

    /// Adds a line to the current card. Returns a card if it ends here.
    fn take(&mut self, line: &[u8]) -> Option<RawCard> {
        let is_agents = std::mem::replace(&mut self.awaits_agent, is_agent(line));
        let begins = line == BEGIN;
        let ends = line == END;
        let Some(card) = &mut self.open else {
            if !begins {
                self.add_stray_line(line);
            }
            if strip_begin(line).is_some() {
                self.has_cards = true;
                self.open = Some(RawCard::default());
            } else if !ends {
                return None;
            }
            return self.reject_stray_person();
        };
        if begins && is_agents {
            self.nested += 1;
            card.extend_agent(line, self.charset);
        } else if begins {
            self.nested = 0;
            card.lines.push(Line {
                problem: Some("is missing: check that the card is complete".to_owned()),
                ..Line::new("END:VCARD".to_owned())
            });
            return self.open.replace(RawCard::default());
        } else if self.nested > 0 {
            self.nested -= usize::from(ends);
            card.extend_agent(line, self.charset);
        } else if ends {
            return self.open.take();
        } else {
            card.push(line, self.charset);
        }
        None
    }
}

impl RawCard {
    fn push(&mut self, line: &[u8], charset: FileCharset) {
        if self.fits(line) {
            self.lines.push(charset.decode(line));
        }
    }

    /// Returns true if there is a name both before and after the damaged start of another card.
    fn has_two_people(&self) -> bool {
        let is_start = |line: &Line| {
            begins(&line.text, "VERSION:") || strip_begin(line.text.as_bytes()).is_some()
        };
        let is_repeated = |names: &[&str; 2]| {
            let is_name = |line: &Line| names.iter().any(|name| begins(&line.text, name));
            let parts = self.lines.split_inclusive(is_start);
            parts.filter(|part| part.iter().any(is_name)).count() > 1
        };
        let starts = self.lines.iter().filter(|line| is_start(line));
        starts.count() > 1 && [["FN:", "FN;"], ["N:", "N;"]].iter().any(is_repeated)
    }

    fn extend_agent(&mut self, line: &[u8], charset: FileCharset) {
        if self.fits(line)
            && let Some(agent) = self.lines.last_mut()
        {
            agent.text.push('\n');
            agent.text.push_str(&charset.decode(line).text);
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

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], charset: Option<&str>) -> Vec<RawCard> {
        let declared = charset.and_then(|name| grapevine_table::parse_charset(name).ok());
        let charset = FileCharset::new(bytes, declared).expect("it is text");
        let open = |capacity| charset.open(io::BufReader::with_capacity(capacity, bytes));
        // The result must not depend on how many bytes are read at once.
        let [mut at_once, mut pieces] = [bytes.len(), 3]
            .map(|capacity| RawCards::new(open(capacity).expect("it is text"), charset));
        let mut cards = Vec::new();
        while let Some(card) = at_once.next().expect("memory can be read") {
            assert_eq!(
                pieces.next().expect("memory can be read"),
                Some(card.clone())
            );
            cards.push(card);
        }
        assert_eq!(pieces.next().expect("memory can be read"), None);
        assert_eq!(pieces.stray_lines, at_once.stray_lines);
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
        let wrong = read(&card(b"FN:Andr\xe9\r\n"), Some("utf-8"));
        assert!(wrong[0].lines[0].problem.is_some());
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
        assert!(cards[0].lines[1].problem.is_some() && cards[1].problem.is_some());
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
        let mut lines = LineUnfolder::new(&file[..]);
        while let Some(line) = lines.next().expect("memory can be read") {
            assert!(line.len() <= MAX_CARD_BYTES + 1);
        }
        let cards = read(&file, None);
        assert!(cards[0].problem.is_some() && cards[0].lines.is_empty());
        assert_eq!(cards[1].lines[0].text, "FN:B", "the next card is complete");
    }
}
