//! Compares a card that a program sent with the version that it had read.
//!
//! - A fact that is new on the card was added. If a similar fact is gone from the card, the new one
//!   replaces it in the same attribute. So two edits of one phone number meet in one field.
//! - A fact that is no longer on the card was deleted. But a program that drops what it does not
//!   know has not deleted it, and a program that names no version deletes nothing.
//! - All other facts stay as they are now, also if somebody has changed them since.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::raw::{Cell, Entity};

use super::tag::{CardRead, Fact, Facts, element_fact, fact, facts, slot};
use crate::{
    Region,
    editing::{draft::ContactDraft, merge::SINGLE},
    fields::{
        attributes::Attributes,
        element::{Element, ElementDraft, Kind, arrange, began_as},
        entries::{Entry, rebase},
        membership::Membership,
        photo::view::{PHOTO, is_photo},
        raw_property::{RawProperty, line_of_element},
    },
    vcard::{head::head, parser::reread},
};

/// Lines that a program writes anew with each edit. Nobody typed them, so they have no conflicts.
const GENERATED: [&str; 4] = ["REV", "PRODID", "X-ABLABEL", "X-ABADR"];

/// Says whether an element on a card is an edit of a stored one.
type IsEdit<'a> = &'a dyn Fn(&Element, &ElementDraft) -> bool;

/// The changes of a program to one card.
pub(super) struct CardChanges<'a> {
    read: &'a CardRead,
    /// The facts that the program had read.
    seen: Facts,
    /// The facts on the card that it sent.
    sent: Facts,
}

impl<'a> CardChanges<'a> {
    /// Compares the attributes `sent` with `read`.
    pub(super) fn new(read: &'a CardRead, sent: &Attributes) -> Self {
        let seen = read.facts();
        let sent = facts(sent);
        Self { read, seen, sent }
    }

    /// Returns true if the program had read this fact, and did not send it.
    fn is_deleted(&self, fact: Fact) -> bool {
        self.seen.contains_key(&fact) && !self.sent.contains_key(&fact)
    }

    /// Returns the deleted facts that `attribute` had when the program read the card.
    fn deleted_from(&self, attribute: &str) -> impl Iterator<Item = Fact> {
        let slot = slot(attribute);
        let seen = self
            .seen
            .iter()
            .filter(move |(_, seen_slot)| **seen_slot == slot);
        seen.map(|(fact, _)| *fact)
            .filter(|fact| self.is_deleted(*fact))
    }

    /// Returns true if the program may have edited `attribute`, which now has the fact `stored`.
    fn may_replace(&self, attribute: &str, stored: Fact) -> bool {
        !self.sent.contains_key(&stored)
            && (matches!(self.read, CardRead::Unknown)
                || self.is_deleted(stored)
                || self.deleted_from(attribute).next().is_some())
    }

    /// Returns the attributes `stored` of `entity` after the changes, without elements.
    /// `would_return` says whether the program returns an attribute that nobody deleted.
    pub(super) fn single_values(
        &self,
        (entity, stored): (&Entity, &Attributes),
        mut new: Attributes,
        would_return: impl Fn(&str, &[u8]) -> bool,
    ) -> Attributes {
        let is_element = |name: &str| Kind::from_attribute(name).is_some();
        let stored_facts = facts(stored);
        new.retain(|name, bytes| {
            let is_new = |fact| !self.seen.contains_key(&fact) && !stored_facts.contains_key(&fact);
            !is_element(name) && fact(name, bytes).is_some_and(is_new)
        });
        let mut target = stored.clone();
        target.retain(|name, bytes| {
            let is_deleted = |fact| {
                // The group may have another name by now.
                let is_left = Membership::decode(name, bytes).is_some()
                    && !self.sent.contains_key(&fact)
                    && self.deleted_from(name).next().is_some();
                (self.is_deleted(fact) || is_left) && would_return(name, bytes)
            };
            !is_element(name) && !fact(name, bytes).is_some_and(is_deleted)
        });
        leave_out_replaced(&mut target, &new);
        // A new first photo does not replace one that is still on the card.
        if new.contains_key(PHOTO)
            && let Some(old) = stored.get(PHOTO)
            && fact(PHOTO, old).is_some_and(|fact| self.sent.contains_key(&fact))
        {
            target.extend(RawProperty::decode(old).map(|raw| raw.encode(0)));
        }
        let mut replaceable = self.replaceable_lines(stored);
        for (mut name, mut bytes) in new {
            if let Some(group) =
                Membership::decode(&name, &bytes).and_then(|membership| membership.name.text)
            {
                (name, bytes) = Membership::named(entity, &group).encode();
            } else if let Some(raw) = typed_line(&name, &bytes) {
                let is_same = |(_, old): &(&String, RawProperty)| {
                    head(old.line.as_bytes()) == head(raw.line.as_bytes())
                };
                if let Some(index) = replaceable.iter().position(is_same) {
                    name.clone_from(replaceable.remove(index).0);
                } else if stored.contains_key(&name) {
                    // An edit has put another line under this name.
                    let mut names = (1..u64::MAX).map(|repetition| raw.encode(repetition).0);
                    let is_free =
                        |name: &String| !stored.contains_key(name) && !target.contains_key(name);
                    name = names.find(is_free).unwrap_or(name);
                }
            }
            target.insert(name, bytes);
        }
        target
    }

    /// Returns an entry with the changes of the program and those of somebody else, if they have
    /// changed different parts.
    fn rebased(&self, attribute: &str, stored: &[u8], sent: &[u8]) -> Option<Vec<u8>> {
        let read: Vec<Fact> = self.deleted_from(attribute).collect();
        if read.is_empty() || self.seen.contains_key(&fact(attribute, stored)?) {
            return None;
        }
        let is_read =
            |bytes: &[u8]| fact(attribute, bytes).is_some_and(|fact| read.contains(&fact));
        rebase(attribute, stored, sent, is_read)
    }

    /// Adds the changes of others to the entries in `target` that the program has edited. Returns
    /// the stored values whose changes were added.
    pub(super) fn rebase_entries(
        &self,
        entries: &[Entry<'_>],
        target: &mut Attributes,
    ) -> Attributes {
        let mut included = Attributes::new();
        let CardRead::Version(tag) = self.read else {
            return included;
        };
        for entry in entries {
            let name = entry.attribute;
            // If the program has edited a value that is a conflict by now, the two stay apart.
            let is_read = |cell: &&Cell| {
                tag.version.covers(cell.dot)
                    || cell.bytes().is_some_and(|bytes| tag.has(name, bytes))
            };
            if !entry.lost.iter().any(is_read)
                && let Some(sent) = target.get_mut(name)
                && let Some(old) = entry.value()
                && let Some(both) = self.rebased(name, &old, sent)
            {
                *sent = both;
                included.insert(name.to_owned(), old);
            }
        }
        included
    }

    fn replaceable_lines<'s>(&self, stored: &'s Attributes) -> Vec<(&'s String, RawProperty)> {
        let lines = stored.iter().filter_map(|(name, bytes)| {
            let raw = typed_line(name, bytes)?;
            self.may_replace(name, fact(name, bytes)?)
                .then_some((name, raw))
        });
        lines.collect()
    }

    /// Returns the elements after the changes, in the order of the card `sent`. Elements that the
    /// program had not read come last.
    pub(super) fn elements(
        &self,
        stored: &Attributes,
        sent: &ContactDraft,
        region: Option<Region>,
    ) -> Attributes {
        let mut target = Attributes::new();
        for kind in Kind::ALL {
            let elements = read_elements(stored, kind);
            let list = self.list(kind, &elements, sent.elements(kind));
            let arranged = arrange(&elements, &list, kind, region);
            target.extend(arranged.into_iter().map(|element| element.encode(kind)));
        }
        target
    }

    fn list(&self, kind: Kind, stored: &[Element], sent: &[ElementDraft]) -> Vec<ElementDraft> {
        let fact_of =
            |element: &Element| element_fact(kind, element.label.as_deref(), &element.content);
        let attribute = |element: &Element| kind.attribute(&element.id);
        let stored_facts: BTreeSet<Fact> = stored.iter().map(fact_of).collect();
        // The stored elements that are not on the card.
        let mut others: Vec<&Element> = stored.iter().collect();
        others.retain(|element| !self.sent.contains_key(&fact_of(element)));
        let mut list = Vec::new();
        let mut added = Vec::new();
        for draft in sent {
            let fact = element_fact(kind, draft.label.as_deref(), &draft.content);
            match self.seen.get(&fact) {
                _ if stored_facts.contains(&fact) => list.push(draft.clone()),
                // Somebody else has edited or deleted it.
                Some(seen) => {
                    let edited = others
                        .iter()
                        .position(|element| slot(&attribute(element)) == *seen);
                    list.extend(edited.map(|index| others.remove(index).clone().into()));
                }
                None => {
                    added.push(list.len());
                    list.push(draft.clone());
                }
            }
        }
        // An edit keeps the content or the label, as it is now or as the program had read it.
        let rules: [IsEdit<'_>; 3] = [
            &|old, new| old.content == new.content,
            &|old, new| {
                let new = Element {
                    label: new.label.clone(),
                    content: new.content.clone(),
                    ..old.clone()
                };
                let (attribute, stored) = old.encode(kind);
                let is_edited = old.label == new.label && self.is_deleted(fact_of(old));
                is_edited
                    || self
                        .rebased(&attribute, &stored, &new.encode(kind).1)
                        .is_some()
            },
            &|old, new| old.label == new.label,
        ];
        for is_edit in rules {
            added.retain(|index| {
                let edited = others.iter().position(|old| {
                    self.may_replace(&attribute(old), fact_of(old)) && is_edit(old, &list[*index])
                });
                list[*index].id = edited.map(|edited| others.remove(edited).id.clone());
                edited.is_none()
            });
        }
        others.retain(|element| !self.is_deleted(fact_of(element)));
        list.extend(others.into_iter().cloned().map(ElementDraft::from));
        list
    }
}

/// Renames the new lines of edited elements in `target`, so that an export still finds the line of
/// an element after its next edit.
pub(super) fn link_lines(stored: &Attributes, target: &mut Attributes) {
    let owner = |(name, bytes): (&String, &Vec<u8>)| {
        let raw = RawProperty::from_attribute(name, bytes)?;
        let kind = Kind::from_list(raw.field.as_deref()?)?;
        let draft = reread(&raw, &[])?;
        let content = &draft.elements(kind).first()?.content;
        let mut elements = read_elements(target, kind).into_iter();
        let element = elements.find(|element| element.content == *content)?;
        let is_edited = !began_as(&element.id, kind, content);
        is_edited.then(|| (name.clone(), line_of_element(kind, &element.id)))
    };
    let new = target
        .iter()
        .filter(|(name, _)| !stored.contains_key(*name));
    let linked: BTreeMap<String, String> =
        new.filter_map(owner).map(|(old, new)| (new, old)).collect();
    for (new, old) in linked {
        let line = target.remove(&old);
        target.extend(line.map(|line| (new, line)));
    }
}

/// Returns the elements of one kind, in order.
fn read_elements(attributes: &Attributes, kind: Kind) -> Vec<Element> {
    Element::from_attributes(
        attributes
            .iter()
            .map(|(name, bytes)| (&name[..], &bytes[..])),
        kind,
    )
}

/// Returns true if the line has no conflicts of its own: it is generated, or a field has its value.
pub(crate) fn is_derived(raw: &RawProperty) -> bool {
    raw.field.is_some() || GENERATED.contains(&raw.property.as_str())
}

/// Returns the line of an attribute if a person typed it and no field has its value.
fn typed_line(attribute: &str, bytes: &[u8]) -> Option<RawProperty> {
    RawProperty::from_attribute(attribute, bytes).filter(|raw| !is_derived(raw) && !is_photo(raw))
}

/// Removes the properties that a card can have only once, if `new` has another one.
fn leave_out_replaced(target: &mut Attributes, new: &Attributes) {
    let once = |(name, bytes): (&String, &Vec<u8>)| {
        let raw = RawProperty::from_attribute(name, bytes)?;
        // A photo of somebody else stays, so that it is not lost.
        let is_single = SINGLE.contains(&raw.property.as_str()) && !is_photo(&raw);
        is_single.then_some(raw.property)
    };
    let replaced: BTreeSet<String> = new.iter().filter_map(once).collect();
    if !replaced.is_empty() {
        target.retain(|name, bytes| {
            !once((name, bytes)).is_some_and(|property| replaced.contains(&property))
        });
    }
}
