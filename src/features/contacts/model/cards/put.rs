//! Merges a card that a program sent into its contact.
//!
//! The program had read an earlier version of the card, and sends the whole card. This module
//! writes only its [changes](super::changes). The write replaces only what the program had seen. If
//! somebody else changed the same field, the later value is shown and the other one is listed as a
//! conflict.

use grapevine_crdt::raw::{Cell, Entity, FieldCell, Value};
use serde::{Deserialize, Serialize};

use super::{
    changes::{CardChanges, is_derived, link_lines},
    name::own_name,
    program::CardSender,
    sent::{OMITTED, SentCard, has_uid},
    tag::{CardRead, CardTag, fact, facts},
};
use crate::{
    editing::{
        edits::{ContactEdit, WriteStamp, diff_view},
        moved_conflicts::{keep_unchanged, limit},
    },
    fields::{
        attributes::{
            Attributes, CARD_NAME, CARD_UID, GROUP_PREFIX, MERGED_PREFIX, NAME, is_bookkeeping,
        },
        element::Kind,
        entries::{Entry, StaleRead, complete_write, editable, last_values},
        name_parts::{NameParts, NamePartsExt as _},
        photo::view::is_photo,
        raw_property::RawProperty,
    },
    identity::uid::id_of_uid,
    undo::trash::before_deletion,
    vcard::address_label,
};

/// The program of Apple. It keeps unknown properties, but drops `CATEGORIES`, because it has groups
/// of its own.
const APPLE: &str = "Apple";

/// The write of a card.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CardWrite {
    /// The name of the card; `None` if the card was sent under the name of another contact.
    pub name: Option<String>,
    /// The parsed vCard that the program sent, with the version it had read if the card says it.
    pub sent: SentCard,
    /// The program, and what it says about the version that it edited.
    pub sender: CardSender,
    /// The version that the program had read, if that was the card of another contact.
    pub foreign_read: Option<CardRead>,
}

impl CardWrite {
    /// Prepares the write for another contact than the one that its name stands for. `named` is the
    /// entity `id` of this name. It may have been merged into the other contact.
    pub fn redirect(&mut self, id: &str, named: &Entity) {
        let mut facts = match self.sender.read(named) {
            CardRead::Version(tag) => tag.facts,
            CardRead::Nothing | CardRead::Unknown => {
                // The values of the merged contact that are still on the card are no change.
                let sent = facts(&self.sent.attributes(id, true, None));
                let mut last = facts(&last_values(named));
                last.retain(|fact, _| sent.contains_key(fact));
                last
            }
        };
        if named.is_visible() {
            facts.clear();
        }
        self.name = None;
        self.sender.redirect(id);
        // The dots of one contact say nothing about another.
        self.foreign_read = Some(CardRead::Version(CardTag {
            facts,
            ..CardTag::default()
        }));
    }

    /// Returns the cells that merge the card into the contact `id`. A deleted contact comes back
    /// with all that others had added since the program read it.
    #[must_use]
    pub fn cells(&self, id: &str, entity: &Entity, stamp: WriteStamp<'_>) -> ContactEdit {
        let stored = last_values(entity);
        let resent = self.resent(id, entity, &stored).map(CardRead::Version);
        let read = resent.or_else(|| self.foreign_read.clone());
        let read = read.unwrap_or_else(|| self.sender.read(entity));
        let is_new = !entity.is_visible()
            && (matches!(read, CardRead::Nothing) || !stored.contains_key(NAME));
        let keeps_parts = is_new || stored.contains_key(NameParts::FIELD);
        let new = self.sent.attributes(id, keeps_parts, stamp.region);
        let mut sent = CardTag {
            facts: facts(&new),
            ..CardTag::default()
        };
        let last_sent = self.sender.last_sent(entity);
        let changes = CardChanges::new(&read, &new);
        let mut target = if is_new {
            self.with_identity(id, new)
        } else {
            let unknown = self.unknown_address(&stored);
            let would_return = |name: &str, bytes: &[u8]| {
                !unknown.contains(&name) && self.would_return(name, bytes, &last_sent)
            };
            let mut target = changes.single_values((entity, &stored), new, would_return);
            target.extend(changes.elements(&stored, &self.sent.card.draft, stamp.region));
            link_lines(&stored, &mut target);
            target
        };
        sent.update_slots(&read, &target);
        let entries = Entry::read_all(entity);
        let included = changes.rebase_entries(&entries, &mut target);
        let mut known = match &read {
            CardRead::Version(tag) => tag.clone(),
            CardRead::Nothing | CardRead::Unknown => CardTag::default(),
        };
        known.facts.extend(facts(&included));
        let seen = known.version.context(entity);
        let view = editable(entity, &entries);
        let (mut cells, change) = diff_view(&view, target, stamp);
        for cell in cells.iter_mut().filter(|_| !is_new) {
            self.keep_conflicts(&view, cell, &known, &last_sent);
        }
        let stale = StaleRead {
            seen: &seen,
            has_value: &|attribute, bytes| sent.has(attribute, bytes),
        };
        complete_write(
            entity,
            &Entry::read_seen(entity, &seen),
            &mut cells,
            Some(stale),
        );
        if !is_new && entity.has_conflicts() {
            limit(entity, &mut cells);
            keep_unchanged(entity, &mut cells, &before_deletion(entity));
        }
        self.sender
            .add_receipt(entity, (&read, sent), &mut cells, stamp);
        (cells, change)
    }

    /// Returns the card that the program sent before, if this is the same card or an edit of it.
    fn resent(&self, id: &str, entity: &Entity, stored: &Attributes) -> Option<CardTag> {
        let is_other = |uid| self.name.is_some() && !has_uid(id, &before_deletion(entity), uid);
        if !stored.contains_key(NAME) || self.sent.uid().is_some_and(is_other) {
            return None;
        }
        self.sender.resent(entity, || {
            let has_parts = stored.contains_key(NameParts::FIELD);
            let mut attributes = self.sent.attributes(id, has_parts, None);
            let sent = facts(&attributes);
            attributes.retain(|name, bytes| {
                !RawProperty::from_attribute(name, bytes).is_some_and(|raw| is_derived(&raw))
            });
            [sent, facts(&attributes)]
        })
    }

    /// Adds the name and the `UID` of the card to the attributes of a new contact. They stay,
    /// because other programs know the card by them.
    fn with_identity(&self, id: &str, mut target: Attributes) -> Attributes {
        if let Some(name) = self.name.as_ref().filter(|name| own_name(id) != **name) {
            target.insert(CARD_NAME.to_owned(), name.as_bytes().to_vec());
        }
        if let Some(uid) = self.sent.foreign_uid(id) {
            target.insert(CARD_UID.to_owned(), uid.as_bytes().to_vec());
            // An import of the same card finds the contact by this id.
            target.insert(format!("{MERGED_PREFIX}{}", id_of_uid(uid)), Vec::new());
        }
        target
    }

    /// Returns true if the program would have returned this attribute, had nobody deleted it there.
    fn would_return(&self, attribute: &str, bytes: &[u8], last_sent: &CardTag) -> bool {
        let sent = &self.sent;
        let program = &self.sender.program;
        let card = &sent.card;
        let raw = RawProperty::from_attribute(attribute, bytes);
        if raw.iter().any(|raw| sent.omitted.contains(&raw.property)) {
            return false;
        }
        // The program keeps all lines, or has sent this value itself. So it has a place for the
        // value, and a missing value is a deletion.
        if program.copies_cards() || (!program.is_anonymous() && last_sent.has(attribute, bytes)) {
            return true;
        }
        if attribute.starts_with(GROUP_PREFIX) {
            // Apple's program keeps unknown properties, but drops `CATEGORIES`. A card that has any
            // group proves that its program keeps groups.
            let is_apple = |raw: &RawProperty| raw.property == "PRODID" && raw.line.contains(APPLE);
            let keeps_all = sent.keeps_unknown && !card.raw.iter().any(is_apple);
            return keeps_all || !card.draft.groups.is_empty();
        }
        if attribute == NameParts::FIELD {
            return card.taken_names.iter().any(|name| name == "N");
        }
        // Many programs drop the properties that they do not know. So such a missing line is a
        // deletion only if the program keeps unknown properties, or sent another line of this
        // property.
        raw.is_none_or(|raw| {
            sent.keeps_unknown
                || raw.field.is_some()
                || raw.property == OMITTED
                || is_photo(&raw)
                || card.raw.iter().any(|sent| sent.property == raw.property)
        })
    }

    /// Returns the attributes of an address that is only a `LABEL`, if the program drops that.
    fn unknown_address<'a>(&self, stored: &'a Attributes) -> Vec<&'a str> {
        let is_label = |(name, bytes): &(&String, &Vec<u8>)| {
            RawProperty::from_attribute(name, bytes)
                .is_some_and(|property| address_label::is_source(&property))
        };
        let labels = stored.iter().filter(is_label);
        let mut names: Vec<&str> = labels.map(|(name, _)| name.as_str()).collect();
        if names.is_empty() || self.keeps_all() || self.sent.card.draft.address.is_some() {
            return Vec::new();
        }
        names.push(address_label::FIELD);
        names
    }

    /// Returns true if the program keeps the properties that it does not know.
    fn keeps_all(&self) -> bool {
        self.sent.keeps_unknown || self.sender.program.copies_cards()
    }

    /// Returns true if the card lacks this photo, birthday or URL, and the program may simply have
    /// no place for it.
    fn may_have_dropped(&self, attribute: &str, bytes: &[u8], last_sent: &CardTag) -> bool {
        let card = &self.sent.card;
        let is_missing = match RawProperty::from_attribute(attribute, bytes) {
            Some(raw) => is_photo(&raw) && !card.raw.iter().any(is_photo),
            None if attribute.starts_with(Kind::Url.prefix()) => card.draft.urls.is_empty(),
            None => attribute == "birthday",
        };
        is_missing && !self.keeps_all() && !last_sent.has(attribute, bytes)
    }

    /// Lets `new` replace only the values that the person had seen. The others stay as conflicts.
    fn keep_conflicts(
        &self,
        entity: &Entity,
        new: &mut FieldCell,
        read: &CardTag,
        last_sent: &CardTag,
    ) {
        let (Some(attribute), Some(field)) = (new.field.attribute(), entity.field(&new.field))
        else {
            return;
        };
        let is_deletion = new.cell.value == Value::Tombstone;
        let is_unseen = |cell: &&Cell| {
            let Some(bytes) = cell.bytes().filter(|_| cell.value != new.cell.value) else {
                return false;
            };
            let is_seen = read.version.covers(cell.dot) || read.has(attribute, bytes);
            let raw = RawProperty::from_attribute(attribute, bytes);
            let is_typed = !is_bookkeeping(attribute) && !raw.as_ref().is_some_and(is_derived);
            let is_moved = || {
                new.cell
                    .bytes()
                    .and_then(|new_bytes| fact(attribute, new_bytes))
                    == fact(attribute, bytes)
            };
            let is_dropped = || is_deletion && self.may_have_dropped(attribute, bytes, last_sent);
            is_typed && !is_moved() && (!is_seen || is_dropped())
        };
        let unseen: Vec<_> = field
            .cells()
            .filter(is_unseen)
            .map(|cell| cell.dot)
            .collect();
        if !unseen.is_empty() {
            new.cell.seen = field.seen_except(unseen);
        }
    }
}
