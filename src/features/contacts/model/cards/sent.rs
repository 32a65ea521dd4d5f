//! Reads a card that a program sent.
//!
//! A program sends a refused card again and again, and some download nothing until it is accepted.
//! So this module repairs what an import would reject.
//!
//! A card without a name is called "(no name)". A line that is not UTF-8 is read as Windows-1252,
//! and one that is no property is kept in `X-GRAPEVINE-UNREADABLE`. A property above the limits
//! leaves the stored value unchanged, and `X-GRAPEVINE-OMITTED` says why.

use encoding_rs::WINDOWS_1252;
use grapevine_crdt::raw::{Entity, LwwMapView};
use serde::{Deserialize, Serialize};

use super::tag::{CardTag, facts};
use crate::{
    Region,
    contact::read_draft,
    editing::edits::draft_attributes,
    fields::{
        attributes::{Attributes, CARD_UID},
        name_parts::{NameParts, NamePartsExt as _},
        photo::view::is_photo,
        raw_property::RawProperty,
        rules::InvalidField,
    },
    identity::{person::may_be_same_person, uid::id_of_uid},
    vcard::{
        Card,
        charset::{FileCharset, from_utf16},
        content_line::Line,
        groups::{ImportedContactGroups, named},
        lines::{RawCard, RawCards},
        property::Property,
        text::escaped,
        valid::{TAG_PROPERTY, UNREADABLE},
        version::CardVersion,
    },
};

/// The name of a contact or group whose card has none.
pub(super) const NO_NAME: &str = "(no name)";

/// The property that says which property was not stored, and why.
pub(super) const OMITTED: &str = "X-GRAPEVINE-OMITTED";

/// A card that a program sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SentCard {
    pub(super) card: Card,
    /// The version that the program had read, if the card says it.
    tag: Option<CardTag>,
    /// True if the program returned the tag. Then it keeps properties that it does not know.
    pub(super) keeps_unknown: bool,
    /// The names of the properties that are not stored. Their stored values stay.
    pub(super) omitted: Vec<String>,
}

impl SentCard {
    /// Reads a card. Fails only if `bytes` are not exactly one complete card.
    pub fn read(bytes: &[u8]) -> Result<Self, InvalidField> {
        let mut raw_card = repaired(only_card(bytes)?);
        let groups = ImportedContactGroups::default();
        let card = Card::read(raw_card.clone(), &groups).or_else(|_nameless| {
            let is_name = |line: &Line| named(line).is_some_and(|(name, _)| name == "FN");
            raw_card.lines.retain(|line| !is_name(line));
            raw_card.lines.push(Line::new(format!("FN:{NO_NAME}")));
            Card::read(raw_card, &groups)
        });
        let mut card = card.map_err(|rejected| InvalidField::new("card", rejected.problem))?;
        let returned = card.raw.iter().position(|raw| raw.property == TAG_PROPERTY);
        let returned = returned.map(|index| card.raw.remove(index));
        let tag = returned.as_ref().and_then(|raw| {
            let (_, text) = raw.line.split_once(':')?;
            CardTag::from_text(text.trim())
        });
        // The notice is about an earlier card.
        card.raw.retain(|raw| raw.property != OMITTED);
        let rejected = core::mem::take(&mut card.rejected);
        let mut sent = Self {
            card,
            tag,
            keeps_unknown: returned.is_some(),
            omitted: Vec::new(),
        };
        for lost in rejected {
            sent.omit(lost.property, &lost.problem);
        }
        Ok(sent)
    }

    /// The version that the program had read, if the card says it.
    #[must_use]
    pub const fn tag(&self) -> Option<&CardTag> {
        self.tag.as_ref()
    }

    /// The `UID` of the card.
    #[must_use]
    pub fn uid(&self) -> Option<&str> {
        self.card.uid.as_deref()
    }

    /// Returns true if the card may describe the same person as `contact`.
    #[must_use]
    pub fn describes(&self, contact: &Entity) -> bool {
        read_draft(contact).is_some_and(|draft| may_be_same_person(&draft, &self.card.draft))
    }

    /// Removes the `UID`, because another person has it.
    pub fn omit_uid(&mut self) {
        self.card.uid = None;
        self.card.raw.retain(|raw| raw.property != "UID");
        self.omitted.push("UID".to_owned());
    }

    /// Removes the photo, because the contact has no room for it. Returns false if there is none.
    pub fn omit_photo(&mut self) -> bool {
        let photos = self.card.raw.extract_if(.., |raw| is_photo(raw));
        let Some(photo) = photos.last() else {
            return false;
        };
        let problem = "the contact is too large: resolve its conflicts, and set the photo again";
        self.omit(photo.property, problem);
        true
    }

    fn omit(&mut self, property: String, problem: &str) {
        // One line is enough, and a card may have a million invalid ones.
        if self
            .card
            .raw
            .last()
            .is_none_or(|raw| raw.property != OMITTED)
        {
            self.card.raw.push(RawProperty {
                order: u32::MAX,
                property: OMITTED.to_owned(),
                version: CardVersion::V3.name().to_owned(),
                line: format!("{OMITTED}:{}", escaped(&format!("{property}: {problem}"))),
                field: None,
            });
        }
        self.omitted.push(property);
    }

    /// Returns the tag of the contact `id` if its card says the same as this one. The program then
    /// need not fetch it.
    #[must_use]
    pub fn tag_if_stored(&self, id: &str, entity: &Entity) -> Option<CardTag> {
        let tag = CardTag::from_entity(entity);
        let has_parts = LwwMapView::new(entity).get(NameParts::FIELD);
        let sent = facts(&self.attributes(id, has_parts.is_some(), None));
        let has_uid = self.uid().is_none_or(|uid| super::has_uid(id, entity, uid));
        (has_uid && self.omitted.is_empty() && sent.keys().eq(tag.facts.keys())).then_some(tag)
    }

    /// Returns the attributes of the card, as a contact without any history has them.
    ///
    /// For a name without parts, programs write the full name as the given name. Such parts count
    /// only if `keeps_parts` is true.
    pub(super) fn attributes(
        &self,
        id: &str,
        keeps_parts: bool,
        region: Option<Region>,
    ) -> Attributes {
        let card = &self.card;
        let mut attributes = draft_attributes(&Entity::default(), &card.draft, region);
        let parts = card.draft.name_parts.as_ref().map(NameParts::parts);
        if !keeps_parts && parts == Some([None, Some(&card.draft.name), None, None, None]) {
            attributes.remove(NameParts::FIELD);
        }
        for (index, raw) in card.raw.iter().enumerate() {
            if raw.property == "UID" && self.foreign_uid(id).is_some() {
                continue;
            }
            attributes.extend([raw.encode_after(&card.raw[..index])]);
        }
        attributes
    }

    /// Returns the `UID` if the id of the contact does not follow from it.
    pub(super) fn foreign_uid(&self, id: &str) -> Option<&str> {
        let uid = self.uid()?;
        (uid != id && id_of_uid(uid) != id).then_some(uid)
    }
}

/// Returns the only card in `bytes`.
pub(super) fn only_card(bytes: &[u8]) -> Result<RawCard, InvalidField> {
    let invalid = |detail: &str| InvalidField::new("card", detail);
    let converted = from_utf16(bytes);
    let bytes = converted.as_ref().map_or(bytes, String::as_bytes);
    let mut cards = RawCards::new(bytes, FileCharset::UTF_8);
    let card = cards.next().ok().flatten();
    let card = card.ok_or_else(|| invalid("there is no card: it needs a line BEGIN:VCARD"))?;
    if let Some(problem) = &card.problem {
        return Err(invalid(problem));
    }
    if cards.next().is_ok_and(|next| next.is_some()) {
        return Err(invalid("there are several cards: send one at a time"));
    }
    Ok(card)
}

/// Makes each line of `card` a property in UTF-8.
pub(super) fn repaired(mut card: RawCard) -> RawCard {
    for line in &mut card.lines {
        if let (Some(_), Some(bytes)) = (&line.problem, &line.bytes) {
            // Programs that declare no charset use this one, and it can decode all bytes.
            let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
            *line = Line::new(text.into_owned());
        }
        if Property::read(&line.text).is_none() {
            *line = Line::new(format!("{UNREADABLE}:{}", escaped(&line.text)));
        }
    }
    card
}

/// Returns true if the contact `id` has this `UID`.
#[must_use]
pub fn has_uid(id: &str, entity: &Entity, uid: &str) -> bool {
    let own = LwwMapView::new(entity).get(CARD_UID);
    match own {
        Some(own) => own == uid.as_bytes(),
        None => uid == id || id_of_uid(uid) == id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phone_need_not_name_the_charset_of_its_card() {
        let text = "\u{feff}BEGIN:VCARD\r\nFN:Zoë\r\nEND:VCARD\r\n";
        let mut cards = vec![b"BEGIN:VCARD\r\nFN:Zo\xeb\r\nEND:VCARD\r\n".to_vec()];
        for text in [text, &text[3..]] {
            cards.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
            cards.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
        }
        for bytes in cards {
            let card = repaired(only_card(&bytes).expect("it is a card"));
            assert_eq!(card.lines[0].text, "FN:Zoë");
        }
    }
}
