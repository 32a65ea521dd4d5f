//! Merges a card that a program sent into its contact.
//!
//! The program had read an earlier version of the card, and sends the whole card. This module
//! compares the two, and writes only the differences:
//!
//! - A fact that is new on the card was added, or replaces another one.
//! - A fact that is no longer on the card was deleted. But a program that drops what it does not
//!   know has not deleted it.
//! - All other facts stay as they are now, also if somebody has changed them since.
//!
//! The write replaces only what the program had seen. If somebody else changed the same field, the
//! later value is shown and the other one is listed as a conflict.

use std::collections::BTreeSet;

use grapevine_crdt::{CausalContext, Entity, Field, FieldCell, LwwMap};

use super::{
    TAG_PROPERTY,
    name::own_name,
    tag::{CardTag, Fact, fact, facts},
};
use crate::{
    Region,
    attributes::{
        self, Attributes, CARD_NAME, CARD_UID, GROUP_PREFIX, MERGED_PREFIX, is_bookkeeping,
    },
    draft::ContactDraft,
    edits::{Change, WriteStamp, diff, draft_attributes},
    element::{Element, ElementDraft, Kind, arrange},
    identity::id_of_uid,
    merge::SINGLE,
    name_parts::{NameParts, NamePartsExt as _},
    photo::view::{PHOTO, is_photo},
    raw_property::{RAW_PREFIX, RawProperty},
    rules::InvalidField,
    vcard::{Card, CardFile},
};

/// The program of Apple. It keeps unknown properties, but drops `CATEGORIES`, because it has groups
/// of its own.
const APPLE: &str = "Apple";

/// A card that a program sent.
#[derive(Clone, Debug)]
pub struct SentCard {
    card: Card,
    /// What the program had read, if the card says it.
    tag: Option<CardTag>,
    /// Whether the program returned the tag. Then it keeps properties that it does not know.
    keeps_unknown: bool,
}

/// What a program had read of the card that it sends.
#[derive(Clone, Debug)]
pub enum CardRead {
    /// The card with this tag.
    Version(CardTag),
    /// Nothing: it adds the card.
    Nothing,
    /// It does not say. Everything that differs from the present card is then a change, and is
    /// listed as a conflict.
    Unknown,
}

impl SentCard {
    /// Reads a card. It must be the only one, and nothing in it may be lost.
    pub fn read(bytes: &[u8]) -> Result<Self, InvalidField> {
        let invalid = |detail: String| InvalidField::new("card", detail);
        let file = CardFile::read(bytes, None, 1).map_err(|error| invalid(error.to_string()))?;
        let card = file.cards.into_iter().next();
        let card = card.ok_or_else(|| invalid("there is no card".to_owned()))?;
        let mut card = card.map_err(|rejected| invalid(rejected.problem))?;
        if let Some(lost) = card.rejected.first() {
            let detail = format!("{}: {}", lost.property, lost.problem);
            return Err(invalid(detail));
        }
        let returned = card.raw.iter().position(|raw| raw.property == TAG_PROPERTY);
        let returned = returned.map(|index| card.raw.remove(index));
        let tag = returned.as_ref().and_then(|raw| {
            let (_, text) = raw.line.split_once(':')?;
            CardTag::from_text(text.trim())
        });
        Ok(Self {
            card,
            tag,
            keeps_unknown: returned.is_some(),
        })
    }

    /// What the program had read, if the card says it.
    #[must_use]
    pub const fn tag(&self) -> Option<&CardTag> {
        self.tag.as_ref()
    }

    /// The `UID` of the card.
    #[must_use]
    pub fn uid(&self) -> Option<&str> {
        self.card.uid.as_deref()
    }

    /// Returns true if the program would have returned this attribute, had nobody deleted it there.
    fn would_return(&self, attribute: &str, bytes: &[u8]) -> bool {
        let card = &self.card;
        if attribute.starts_with(GROUP_PREFIX) {
            let is_apple = |raw: &RawProperty| raw.property == "PRODID" && raw.line.contains(APPLE);
            let keeps_all = self.keeps_unknown && !card.raw.iter().any(is_apple);
            return keeps_all || !card.draft.groups.is_empty();
        }
        if attribute == NameParts::FIELD {
            return card.taken_names.iter().any(|name| name == "N");
        }
        let raw = attribute.starts_with(RAW_PREFIX);
        let Some(raw) = raw.then(|| RawProperty::decode(bytes)).flatten() else {
            return true;
        };
        raw.property != "UID"
            && (self.keeps_unknown
                || raw.field.is_some()
                || is_photo(&raw)
                || card.raw.iter().any(|sent| sent.property == raw.property))
    }

    /// Returns the attributes of the card, as a contact without any history has them.
    fn attributes(&self, id: &str, region: Option<Region>) -> Attributes {
        let card = &self.card;
        let mut attributes = draft_attributes(&Entity::default(), &card.draft, region);
        let mut has_photo = false;
        for (index, raw) in card.raw.iter().enumerate() {
            if raw.property == "UID" && self.foreign_uid(id).is_some() {
                continue;
            }
            // One name for the photo, so that of two photos at the same time one is shown and the
            // other a conflict.
            if is_photo(raw) && !has_photo {
                has_photo = true;
                attributes.insert(PHOTO.to_owned(), raw.encoded());
                continue;
            }
            let before = card.raw[..index].iter();
            let repetition = before.filter(|other| other.line == raw.line).count();
            let (name, bytes) = raw.encode(repetition as u64);
            attributes.insert(name, bytes);
        }
        attributes
    }

    /// Returns the `UID` if the id of the contact does not follow from it.
    fn foreign_uid(&self, id: &str) -> Option<&str> {
        let uid = self.uid()?;
        (uid != id && id_of_uid(uid) != id).then_some(uid)
    }
}

/// Returns true if the contact `id` has this `UID`.
#[must_use]
pub fn has_uid(id: &str, entity: &Entity, uid: &str) -> bool {
    let own = LwwMap::new(entity).get(CARD_UID);
    match own {
        Some(own) => own == uid.as_bytes(),
        None => uid == id || id_of_uid(uid) == id,
    }
}

/// Merges the card `name` into the contact `id`. `read` says what the program had read of it.
#[must_use]
pub fn put_card(
    (id, name): (&str, &str),
    entity: &Entity,
    sent: &SentCard,
    read: &CardRead,
    stamp: WriteStamp<'_>,
) -> (Vec<FieldCell>, Change) {
    let is_new = !entity.is_visible();
    let mut target = if is_new {
        sent.attributes(id, stamp.region)
    } else {
        merged(id, entity, sent, read, stamp.region)
    };
    if is_new {
        // Later the name stays, because other programs know the card by it.
        if own_name(id) != name {
            target.insert(CARD_NAME.to_owned(), name.as_bytes().to_vec());
        }
        if let Some(uid) = sent.foreign_uid(id) {
            target.insert(CARD_UID.to_owned(), uid.as_bytes().to_vec());
            // An import of the same card finds the contact by this id.
            target.insert(format!("{MERGED_PREFIX}{}", id_of_uid(uid)), Vec::new());
        }
    }
    let (mut cells, change) = diff(entity, target, stamp);
    if !is_new {
        let seen = match read {
            CardRead::Version(tag) => tag.version.seen(entity),
            CardRead::Nothing | CardRead::Unknown => CausalContext::default(),
        };
        for cell in &mut cells {
            replace_only(entity, cell, &seen);
        }
    }
    (cells, change)
}

/// Lets `cell` replace only the cells in `seen`. The others stay as conflicts.
fn replace_only(entity: &Entity, cell: &mut FieldCell, seen: &CausalContext) {
    let stored = entity.field(&cell.field).into_iter().flat_map(Field::cells);
    let (known, unknown): (Vec<_>, Vec<_>) = stored.partition(|stored| seen.covers(stored.dot));
    if unknown.is_empty() {
        return;
    }
    cell.cell.seen = CausalContext::default();
    for known in known {
        cell.cell.seen.merge(&known.seen);
        cell.cell.seen.insert(known.dot);
    }
}

/// Returns the attributes of the contact after the changes of the program.
fn merged(
    id: &str,
    entity: &Entity,
    sent: &SentCard,
    read: &CardRead,
    region: Option<Region>,
) -> Attributes {
    let stored = attributes::visible(entity);
    let stored_facts = facts(&stored);
    let seen = match read {
        CardRead::Version(tag) => &tag.facts,
        CardRead::Unknown => &stored_facts,
        CardRead::Nothing => &BTreeSet::new(),
    };
    let mut new = sent.attributes(id, region);
    if is_name_alone(&sent.card.draft) && !stored.contains_key(NameParts::FIELD) {
        new.remove(NameParts::FIELD);
    }
    let new_facts = facts(&new);
    let is_element = |name: &str| Kind::from_attribute(name).is_some();
    let mut target = stored;
    target.retain(|name, bytes| {
        let is_deleted = |fact: Fact| {
            seen.contains(&fact) && !new_facts.contains(&fact) && sent.would_return(name, bytes)
        };
        !is_element(name) && !fact(name, bytes).is_some_and(is_deleted)
    });
    new.retain(|name, bytes| {
        !is_element(name) && fact(name, bytes).is_some_and(|fact| !seen.contains(&fact))
    });
    leave_out_replaced(&mut target, &new);
    target.extend(new);
    for kind in Kind::ALL {
        let elements = Element::read_all(entity, kind);
        let list = merged_list(kind, &elements, &sent.card.draft, (seen, &new_facts));
        let arranged = arrange(&elements, &list, kind, region);
        target.extend(arranged.into_iter().map(|element| element.encode(kind)));
    }
    target
}

/// Returns true if the parts of the name say only that the full name is the given name. Programs
/// write that for a contact whose name has no parts.
fn is_name_alone(draft: &ContactDraft) -> bool {
    let parts = draft.name_parts.as_ref().map(NameParts::parts);
    parts == Some([None, Some(&draft.name), None, None, None])
}

/// Removes the properties that a card can have only once, if `new` has another one.
fn leave_out_replaced(target: &mut Attributes, new: &Attributes) {
    let once = |(name, bytes): (&String, &Vec<u8>)| {
        let raw = name
            .starts_with(RAW_PREFIX)
            .then(|| RawProperty::decode(bytes))??;
        // A photo of somebody else stays, so that it is not lost.
        let is_single = SINGLE.contains(&raw.property.as_str()) && !is_photo(&raw);
        is_single.then_some(raw.property)
    };
    let replaced: BTreeSet<String> = new.iter().filter_map(once).collect();
    if !replaced.is_empty() {
        target.retain(|name, bytes| {
            is_bookkeeping(name) || !once((name, bytes)).is_some_and(|it| replaced.contains(&it))
        });
    }
}

/// Returns the elements of one kind after the changes of the program, in the order of its card.
/// Elements that it had not seen come last.
fn merged_list(
    kind: Kind,
    stored: &[Element],
    draft: &ContactDraft,
    (seen, new): (&BTreeSet<Fact>, &BTreeSet<Fact>),
) -> Vec<ElementDraft> {
    let fact_of = |element: &Element| {
        let (name, bytes) = element.encode(kind);
        fact(&name, &bytes).unwrap_or_default()
    };
    let stored: Vec<(Fact, &Element)> = stored.iter().map(|it| (fact_of(it), it)).collect();
    let sent = draft.elements(kind).iter().filter(|draft| {
        let alone = Element::drafted((String::new(), 0), draft, &[], (kind, None));
        let fact = fact_of(&alone);
        // If it was there before and is gone now, somebody else has deleted it.
        !seen.contains(&fact) || stored.iter().any(|(stored, _)| *stored == fact)
    });
    let unseen = stored
        .iter()
        .filter(|(fact, _)| !seen.contains(fact) && !new.contains(fact));
    let unseen = unseen.map(|(_, element)| ElementDraft {
        id: Some(element.id.clone()),
        label: element.label.clone(),
        content: element.content.clone(),
        e164: element.e164.clone(),
    });
    sent.cloned().chain(unseen).collect()
}
