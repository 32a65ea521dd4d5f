//! Reads a vCard (2.1, 3.0 or 4.0) as a contact. Some properties become fields, and the others are
//! kept as they were.
//!
//! Law: every line of a card becomes a field, is kept, or is reported as rejected. A line that
//! becomes a field is kept too, unless the field holds all of its information. So an export loses
//! nothing.

pub(crate) mod address_label;
mod backslashes;
pub(crate) mod charset;
pub(crate) mod content_line;
pub(crate) mod convert;
pub mod edit;
pub(crate) mod export;
#[cfg(test)]
mod export_laws;
pub(crate) mod export_mark;
pub(crate) mod fields;
pub(crate) mod groups;
pub(crate) mod head;
pub(crate) mod line_reader;
pub(crate) mod lines;
pub(crate) mod media_types;
mod origin;
pub(crate) mod parser;
pub(crate) mod property;
mod rejected;
pub(crate) mod text;
pub(crate) mod unfolder;
pub(crate) mod valid;
pub(crate) mod version;

use std::io::{self, BufRead};

use encoding_rs::Encoding;
use grapevine_api::ImportFile;
use grapevine_table::parse_charset;
use serde::{Deserialize, Serialize};

use super::{
    identity::{CardIdentity, CardText},
    vcard::{
        charset::FileCharset,
        content_line::Line,
        fields::{fallback_name, labels},
        groups::ImportedContactGroups,
        lines::{RawCard, RawCards, UnreadableFile},
        parser::CardParser,
        property::Property,
        version::CardVersion,
    },
};
use crate::{
    editing::draft::ContactDraft,
    fields::{raw_property::RawProperty, rules::MAX_ELEMENTS},
};

pub use self::rejected::RejectedCard;
pub use grapevine_api::RejectedProperty;

/// All cards of a file.
#[derive(Clone, Debug)]
pub struct CardFile {
    /// Each card, or the reason why it is rejected.
    pub cards: Vec<Result<Card, RejectedCard>>,
    /// The number of lines outside of any card.
    pub stray_lines: usize,
}

/// A card that can be imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Card {
    /// Decides which contact the card belongs to.
    pub identity: CardIdentity,
    /// The `UID`, if the card has one.
    pub uid: Option<String>,
    /// The format that the card was read from.
    pub form: CardForm,
    /// The properties that became fields of the contact, such as its name and phone numbers.
    pub draft: ContactDraft,
    /// The properties that are kept for export.
    pub raw: Vec<RawProperty>,
    /// The names of the properties that became fields, one for each line.
    pub taken_names: Vec<String>,
    /// The properties that are neither a field nor kept.
    pub rejected: Vec<RejectedProperty>,
}

/// The format that a card was read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CardForm {
    /// A vCard, with its version if that is one that can be written; `None` for 2.1.
    Card(Option<CardVersion>),
    /// A CSV row.
    Row,
}

impl CardFile {
    /// Reads at most `max_cards` cards from `bytes`. `charset` is the declared charset of the whole
    /// file.
    pub fn read(
        bytes: &[u8],
        charset: Option<&str>,
        max_cards: usize,
    ) -> Result<Self, UnreadableFile> {
        let charset = charset.map(parse_charset).transpose();
        let charset = charset.map_err(|error| UnreadableFile::Charset(error.to_string()))?;
        let reader = CardReader::open(|| Ok(bytes), charset);
        let mut reader = reader.map_err(|error| UnreadableFile::Charset(error.to_string()))?;
        let mut cards = Vec::new();
        while let Ok(Some(card)) = reader.next_card() {
            if cards.len() == max_cards {
                return Err(UnreadableFile::TooManyCards(max_cards));
            }
            cards.push(card);
        }
        if cards.is_empty() {
            return Err(UnreadableFile::NoCard);
        }
        Ok(Self {
            cards,
            stray_lines: reader.stray_lines(),
        })
    }
}

/// Reads a file of any length, card by card.
pub struct CardReader<'a> {
    cards: RawCards<'a>,
    groups: ImportedContactGroups,
}

impl<'a> CardReader<'a> {
    /// Checks the charset, and finds the groups. `open` opens the file from its beginning each time.
    pub fn open<R: BufRead + Send + 'a>(
        mut open: impl FnMut() -> io::Result<R>,
        declared: Option<&'static Encoding>,
    ) -> io::Result<Self> {
        let charset = FileCharset::new(open()?.fill_buf()?, declared)?;
        let mut open = || charset.open(open()?);
        charset.check(open()?)?;
        let groups = ImportedContactGroups::read(&mut open, charset)?;
        let cards = RawCards::new(open()?, charset);
        Ok(Self { cards, groups })
    }

    /// Describes how the file is read.
    #[must_use]
    pub fn file(&self) -> ImportFile {
        ImportFile {
            charset: self.cards.charset.file.name().to_owned(),
            ..ImportFile::default()
        }
    }

    /// Returns the next card, or the reason why it is rejected; `None` at the end. The outer result
    /// fails only if the reader fails.
    pub fn next_card(&mut self) -> io::Result<Option<Result<Card, RejectedCard>>> {
        let card = self.cards.next()?;
        Ok(card.map(|card| Card::read(card, &self.groups)))
    }

    /// The number of lines so far that are outside of any card.
    #[must_use]
    pub const fn stray_lines(&self) -> usize {
        self.cards.stray_lines
    }
}

impl Card {
    pub(crate) fn read(
        mut raw_card: RawCard,
        groups: &ImportedContactGroups,
    ) -> Result<Self, RejectedCard> {
        if let Some(problem) = raw_card.problem {
            return Err(RejectedCard::new(problem, Vec::new()));
        }
        if let Some(group) = groups.report(&raw_card.lines) {
            return Err(group);
        }
        let version = version(&raw_card.lines);
        let text = text(&raw_card.lines);
        if version == "2.1" {
            for line in &mut raw_card.lines {
                backslashes::escape(&mut line.text);
            }
        }
        let properties: Vec<Option<Property<'_>>> = raw_card
            .lines
            .iter()
            .map(|line| Property::read(&line.text).filter(|_| line.problem.is_none()))
            .collect();
        let labels = labels(&properties);
        let form = CardForm::Card(CardVersion::from_name(&version));
        let mut parser = CardParser::new(version, labels);
        for (index, (line, property)) in raw_card.lines.iter().zip(&properties).enumerate() {
            parser.take(index, line, property.as_ref());
        }
        parser.take_address_labels(&properties);
        parser.keep_all(&raw_card.lines);
        if let Some(uid) = &parser.uid {
            let room = MAX_ELEMENTS.saturating_sub(parser.draft.groups.len());
            let groups = groups.groups_of(uid).take(room).cloned();
            parser.draft.groups.extend(groups);
        }
        if parser.draft.name.is_empty() {
            let Some(name) = fallback_name(&properties) else {
                let problem =
                    "the card needs a name: it has no readable FN, N, ORG, NICKNAME, EMAIL or TEL";
                return Err(RejectedCard::new(problem.to_owned(), parser.rejected));
            };
            parser.draft.name = name;
        }
        let uid = parser.uid.as_deref();
        let mut identity = text.card_identity(parser.own_id, uid, &parser.draft);
        identity.mark = parser.mark;
        Ok(Self {
            identity,
            uid: parser.uid,
            form,
            draft: parser.draft,
            raw: parser.raw,
            taken_names: parser.taken_names,
            rejected: parser.rejected,
        })
    }
}

fn version(lines: &[Line]) -> String {
    lines
        .iter()
        .filter_map(|line| line.text.split_once(':'))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("VERSION"))
        .map(|(_, version)| version.trim())
        .filter(|version| ["2.1", "3.0", "4.0"].contains(version))
        .unwrap_or("3.0")
        .to_owned()
}

fn text(lines: &[Line]) -> CardText {
    let mut text = CardText::default();
    for line in lines {
        text.add_line(&line.text, line.bytes.as_deref());
    }
    text
}

/// Returns the text of the first card of `file`, which must be UTF-8.
pub(super) fn text_of(file: &str) -> Option<CardText> {
    let mut cards = RawCards::new(file.as_bytes(), FileCharset::UTF_8);
    Some(text(&cards.next().ok()??.lines))
}

#[cfg(test)]
mod tests;
