//! The search index of contacts: the words of names and other fields, groups, sort positions, and
//! the phone numbers and e-mail addresses by which duplicates are found.
//!
//! A row consists of its key only. The first byte is the list that the row belongs to. Then come
//! the parts, each with a zero byte at its end, which folded text never contains. The last part is
//! the id of the contact. So rows with the same prefix, group or number are neighbours, and the
//! rows of one word are sorted by folded name.
//!
//! Law: the rows depend only on the entity of the contact. A search finds no deleted contact.

use std::{collections::BTreeSet, ops::Bound};

use bytes::Bytes;
use grapevine_crdt::raw::{EDIT_MARKER_PREFIX, Entity, Field, FieldKey, LwwMapView};

use super::{
    fold::{cut, fold, inner_words, words},
    order::order_rows,
};
use crate::{
    cards::{awaited_members, former_names, group_of_card},
    fields::{
        address_parts::AddressParts,
        attributes::{AUTHORS, MERGED_PREFIX, NAME, NICKNAME, ORGANIZATION, TOUCHED, is_contact},
        element::{Element, Kind},
        entries::combined,
        membership::Membership,
        name_parts::{NameParts, NamePartsExt as _},
    },
    phone::digits::{PhoneDigits, significant},
    undo::{
        import_id::is_default_group,
        import_mark::ImportMark,
        trash::{Deletion, sort_key},
    },
};

/// Names are sorted by this many bytes of their folded form, then by id.
pub(crate) const MAX_SORT_BYTES: usize = 128;
/// The index keeps this many bytes of a folded word.
pub(crate) const MAX_WORD_BYTES: usize = 64;
/// Maximum number of words of one contact in the index, apart from those of its name.
pub(crate) const MAX_INDEXED_WORDS: usize = 512;
/// Maximum number of phones, e-mail addresses, groups and merged contacts in the index, for each
/// contact and kind. A contact only has more if concurrent edits added up.
pub(crate) const MAX_INDEXED_ELEMENTS: usize = 256;
/// Longer groups, numbers and addresses are not in the index.
const MAX_PART_BYTES: usize = 512;

/// Further fields whose words are in the index. They come last, if the limit leaves room.
const SEARCHED: [&str; 3] = ["title", "department", "address"];

/// Attributes on which no row of a visible contact depends.
const UNINDEXED: [&str; 4] = ["note", "birthday", AUTHORS, TOUCHED];

/// The lists of the index. The value is the first byte of their rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexList {
    /// A word of the name, the name, the id.
    NameWords = 1,
    /// A word of another field, or the digits of a phone; the name, the id.
    OtherWords = 2,
    /// The name, the id. Contacts with the same name are neighbours.
    Names = 3,
    /// A group, the name, the id.
    Groups = 4,
    /// A phone number, the id.
    Phones = 5,
    /// An e-mail address, the id.
    Emails = 6,
    /// The id of a contact that was merged into this one, the id.
    Merged = 8,
    /// The name of a group, the id of its stored card.
    GroupCards = 12,
    /// The id of a group, the copy of its name with its time, the id of the member.
    Memberships = 26,
    /// The `UID` of a member that no contact has yet, the id of the group.
    AwaitedMembers = 27,
    /// A former name of a group, the id of the group.
    FormerGroupNames = 28,
    /// The name of a group with its time, the id of its stored card.
    GroupNames = 29,
    /// The time of a deletion as a [`sort_key`], the id of the deleted contact or group.
    Trash = 20,
    /// The sort key of an import, the id of a contact that it created.
    Imports = 24,
    /// The same for a deleted contact. An import that was undone has only these rows.
    ImportsInTrash = 25,
}

impl IndexList {
    /// Returns the prefix of the rows whose first part is `part`. If `open`, the first part may
    /// also be longer.
    #[must_use]
    pub fn start(self, part: &str, open: bool) -> Vec<u8> {
        let end: &[u8] = if open { &[] } else { &[0] };
        [&[self as u8], part.as_bytes(), end].concat()
    }

    /// The row of `parts`, the last of which is the id.
    fn row(self, parts: &[&str]) -> Bytes {
        let mut row = Vec::with_capacity(parts.iter().map(|part| 1 + part.len()).sum());
        for part in parts {
            row.push(if row.is_empty() { self as u8 } else { 0 });
            row.extend_from_slice(part.as_bytes());
        }
        row.into()
    }

    /// The number of parts before the id.
    const fn parts(self) -> usize {
        match self {
            Self::NameWords | Self::OtherWords | Self::Groups | Self::Memberships => 2,
            Self::Names
            | Self::Phones
            | Self::Emails
            | Self::Merged
            | Self::GroupCards
            | Self::Trash
            | Self::Imports
            | Self::ImportsInTrash
            | Self::AwaitedMembers
            | Self::FormerGroupNames
            | Self::GroupNames => 1,
        }
    }

    const fn from_tag(tag: u8) -> Option<Self> {
        Some(match tag {
            1 => Self::NameWords,
            2 => Self::OtherWords,
            3 => Self::Names,
            4 => Self::Groups,
            5 => Self::Phones,
            6 => Self::Emails,
            8 => Self::Merged,
            12 => Self::GroupCards,
            26 => Self::Memberships,
            27 => Self::AwaitedMembers,
            28 => Self::FormerGroupNames,
            29 => Self::GroupNames,
            20 => Self::Trash,
            24 => Self::Imports,
            25 => Self::ImportsInTrash,
            _ => return None,
        })
    }
}

/// A parsed row of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexRow<'a> {
    /// The list that the row is in.
    pub list: IndexList,
    /// The first part: a word, a group, a number, an address or a name.
    pub first: &'a str,
    /// The folded name; empty in lists that are not sorted by name.
    pub name: &'a str,
    /// The id of the contact.
    pub id: &'a str,
}

impl<'a> IndexRow<'a> {
    /// Parses a row; `None` if it is invalid.
    #[must_use]
    pub fn read(key: &'a [u8]) -> Option<Self> {
        let (tag, rest) = key.split_first()?;
        let list = IndexList::from_tag(*tag)?;
        let mut parts = core::str::from_utf8(rest)
            .ok()?
            .splitn(list.parts() + 1, '\0');
        let first = parts.next()?;
        let name = match list.parts() {
            2 => parts.next()?,
            _ if list == IndexList::Names => first,
            _ => "",
        };
        let id = parts.next()?;
        Some(Self {
            list,
            first,
            name,
            id,
        })
    }
}

/// The search terms of a contact.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContactTerms {
    /// The folded name, cut to `MAX_SORT_BYTES`.
    pub name: String,
    /// The words of `name`.
    pub name_words: BTreeSet<String>,
    /// The words of other fields, and the digits of phones.
    pub other_words: BTreeSet<String>,
    /// The groups, as they were written.
    pub groups: BTreeSet<String>,
    /// The phone numbers, in a form that is the same for equal numbers.
    pub phones: BTreeSet<String>,
    /// The e-mail addresses, folded.
    pub emails: BTreeSet<String>,
    /// The ids of the contacts that were merged into it.
    pub(crate) merged: BTreeSet<String>,
}

impl ContactTerms {
    /// Returns the terms of the contact that `entity` shows; `None` if it is hidden.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Option<Self> {
        if !is_contact(entity) {
            return None;
        }
        let (mut name, mut nickname, mut organization) = <(String, String, String)>::default();
        let mut phones = Vec::new();
        let mut emails = Vec::new();
        let mut groups = Vec::new();
        let mut merged = Vec::new();
        let mut texts = Vec::new();
        let mut parts = NameParts::default();
        for (attribute, bytes) in LwwMapView::new(&combined(entity)).iter() {
            if attribute == NAME {
                name = fold(&String::from_utf8_lossy(bytes));
            } else if attribute == NameParts::FIELD {
                parts = NameParts::decode(bytes).unwrap_or_default();
            } else if attribute == NICKNAME {
                nickname = fold(&String::from_utf8_lossy(bytes));
            } else if attribute == ORGANIZATION {
                organization = fold(&String::from_utf8_lossy(bytes));
            } else if let Some(membership) = Membership::decode(attribute, bytes) {
                groups.extend(membership.name.text);
            } else if let Some(id) = attribute.strip_prefix(MERGED_PREFIX) {
                merged.push(id.to_owned());
            } else if let Some(phone) = element(attribute, bytes, Kind::Phone) {
                phones.push(phone);
            } else if let Some(email) = element(attribute, bytes, Kind::Email) {
                emails.push(email.content);
            } else if let Some(address) = element(attribute, bytes, Kind::Address) {
                let parts = AddressParts::from_content(&address.content).into_parts();
                let [_, _, _, locality, region, _, country] = parts;
                texts.extend([locality, region, country].into_iter().flatten());
            } else if SEARCHED.contains(&attribute) {
                texts.push(String::from_utf8_lossy(bytes).into_owned());
            }
        }
        phones.truncate(MAX_INDEXED_ELEMENTS);
        emails.truncate(MAX_INDEXED_ELEMENTS);
        groups.truncate(MAX_INDEXED_ELEMENTS);
        merged.truncate(MAX_INDEXED_ELEMENTS);
        let sorted = cut(&name, MAX_SORT_BYTES).trim_end();
        let mut terms = Self {
            name: sorted.to_owned(),
            name_words: words(sorted).map(|word| term(word).to_owned()).collect(),
            merged: merged.into_iter().filter(|id| is_part(id)).collect(),
            ..Self::default()
        };
        if sorted.len() < name.len() {
            terms.add_words(&name);
        } else {
            terms.add_inner_words(&name);
        }
        terms.add_words(&nickname);
        for part in parts.parts().into_iter().flatten() {
            terms.add_words(&fold(part));
        }
        terms.add_words(&organization);
        for phone in phones {
            let digits = PhoneDigits::new(&phone.content);
            let match_key = digits.match_key();
            // A number that was written in international form has all its readings already.
            let e164 = phone
                .e164
                .filter(|number| match_key.as_ref() != Some(number));
            let read = e164.as_deref().map_or_default(PhoneDigits::new);
            let same = read.match_key().or(match_key);
            terms
                .phones
                .extend(same.filter(|same| same.len() <= MAX_PART_BYTES));
            let readings = digits.readings().into_iter().chain(read.readings());
            readings.for_each(|reading| terms.add_word(reading));
        }
        for address in emails {
            let address = fold(&address);
            terms.add_words(&address);
            if !address.is_empty() && address.len() <= MAX_PART_BYTES {
                terms.emails.insert(address);
            }
        }
        for group in groups {
            // Otherwise a search for "Im" or for a few digits would find every imported contact.
            if !is_default_group(&group) {
                terms.add_words(&fold(&group));
            }
            if is_part(&group) {
                terms.groups.insert(group);
            }
        }
        for text in texts {
            terms.add_words(&fold(&text));
        }
        Some(terms)
    }

    /// Returns the terms of something that has only a name, such as a group.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let mut terms = Self::default();
        terms.add_words(&fold(name));
        terms
    }

    /// Whether some word of the contact begins with `word`.
    #[must_use]
    pub fn has(&self, word: &str) -> bool {
        starts(&self.name_words, word).next().is_some()
            || starts(&self.other_words, word).next().is_some()
    }

    fn add_words(&mut self, folded: &str) {
        words(folded).for_each(|word| self.add_word(word));
        self.add_inner_words(folded);
    }

    fn add_inner_words(&mut self, folded: &str) {
        for word in inner_words(folded) {
            self.add_word(&word);
        }
    }

    fn add_word(&mut self, word: &str) {
        let word = term(word);
        if self.other_words.len() < MAX_INDEXED_WORDS && !self.name_words.contains(word) {
            self.other_words.insert(word.to_owned());
        }
    }

    /// Returns the index rows of the contact `id`.
    fn rows(&self, id: &str) -> Vec<Bytes> {
        let name = self.name.as_str();
        let mut rows = vec![IndexList::Names.row(&[name, id])];
        for (list, firsts) in [
            (IndexList::NameWords, &self.name_words),
            (IndexList::OtherWords, &self.other_words),
            (IndexList::Groups, &self.groups),
        ] {
            rows.extend(firsts.iter().map(|first| list.row(&[first, name, id])));
        }
        for (list, firsts) in [
            (IndexList::Phones, &self.phones),
            (IndexList::Emails, &self.emails),
            (IndexList::Merged, &self.merged),
        ] {
            rows.extend(firsts.iter().map(|first| list.row(&[first, id])));
        }
        rows
    }
}

/// Returns the words of a set that begin with `word`, sorted.
pub fn starts<'a>(words: &'a BTreeSet<String>, word: &'a str) -> impl Iterator<Item = &'a str> {
    words
        .range::<str, _>((Bound::Included(word), Bound::Unbounded))
        .map(String::as_str)
        .take_while(move |found| found.starts_with(word))
}

/// Returns the rows that find the contact `id` by other ids.
pub fn merged_rows(id: &str, entity: &Entity) -> impl Iterator<Item = Bytes> {
    entity
        .attributes(MERGED_PREFIX)
        .filter(|(_, field)| field.winner().bytes().is_some())
        .map(move |(name, _)| IndexList::Merged.row(&[&name[MERGED_PREFIX.len()..], id]))
}

/// Returns the words of a folded name, in the form in which the index has them.
pub fn name_words(name: &str) -> impl Iterator<Item = &str> {
    words(name).map(term)
}

/// Returns a word in the form in which the index has it: limited in length, and a number without
/// leading zeros, because these depend on where it is dialled from.
pub(crate) fn term(word: &str) -> &str {
    let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
    let word = if is_number { significant(word) } else { word };
    cut(word, MAX_WORD_BYTES)
}

fn element(attribute: &str, bytes: &[u8], kind: Kind) -> Option<Element> {
    Element::decode(attribute.strip_prefix(kind.prefix())?, bytes)
}

/// Returns the index rows of the contact `id`.
#[must_use]
pub(crate) fn contact_rows(id: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let import_rows = |list: IndexList| {
        ImportMark::read_all(entity).map(move |mark| list.row(&[&mark.import.sort_key(), id]))
    };
    if !entity.is_visible() {
        let row = |deletion: Deletion| IndexList::Trash.row(&[&sort_key(deletion.at), id]);
        // The cards of merged contacts must find the deletion too, or an import brings them back.
        return merged_rows(id, entity)
            .chain(Deletion::from_entity(entity).map(row))
            .chain(import_rows(IndexList::ImportsInTrash))
            .collect();
    }
    let Some(terms) = ContactTerms::from_entity(entity) else {
        return group_rows(id, entity);
    };
    let mut rows = terms.rows(id);
    rows.extend(order_rows(id, entity));
    rows.extend(import_rows(IndexList::Imports));
    for membership in Membership::read_all(entity).take(MAX_INDEXED_ELEMENTS) {
        let group = membership.group();
        let name = membership.name;
        if is_part(&group) && name.text.as_deref().is_none_or(is_part) {
            rows.push(IndexList::Memberships.row(&[&group, &name.to_index(), id]));
        }
    }
    rows.into_iter().collect()
}

/// Returns true if two states of a contact differ only in fields that [`contact_rows`] ignores.
pub(crate) fn has_same_rows(old: &Entity, new: &Entity) -> bool {
    is_contact(old) && is_contact(new) && indexed_fields(old).eq(indexed_fields(new))
}

fn indexed_fields(entity: &Entity) -> impl Iterator<Item = (&FieldKey, &Field)> {
    entity.fields().filter(|(key, _)| {
        let name = key.attribute().unwrap_or_default();
        !UNINDEXED.contains(&name) && !name.starts_with(EDIT_MARKER_PREFIX)
    })
}

/// Returns the index rows of the card `id` of a group; none if it is not one.
fn group_rows(id: &str, entity: &Entity) -> BTreeSet<Bytes> {
    let name = group_of_card(entity);
    let Some((name, text)) = name
        .as_ref()
        .and_then(|name| Some((name, name.text.as_deref()?)))
    else {
        return BTreeSet::new();
    };
    let awaited = awaited_members(entity).map(|uid| (IndexList::AwaitedMembers, uid));
    let former = former_names(entity).map(|(name, _)| (IndexList::FormerGroupNames, name));
    let parts = awaited.chain(former).chain([(IndexList::GroupCards, text)]);
    let parts = parts.filter(|(_, first)| is_part(first));
    let timed = is_part(text).then(|| IndexList::GroupNames.row(&[&name.to_index(), id]));
    let rows = parts.map(|(list, first)| list.row(&[first, id]));
    rows.chain(timed).collect()
}

/// Returns true if `text` can be a part of a row.
fn is_part(text: &str) -> bool {
    text.len() <= MAX_PART_BYTES && !text.contains('\0')
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{Dot, ReplicaId, Seq, Timestamp};
    use grapevine_model::{Collection, EntityId};
    use serde_json::json;

    use super::*;
    use crate::{ContactDraft, OrderRow, STORE_HOOKS, WriteStamp, editing::edits};

    fn entity(json: &serde_json::Value) -> Entity {
        let draft = ContactDraft::from_json(None, json).expect("the contact is valid");
        let stamp = WriteStamp {
            dot: Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1)),
            time: Timestamp::from_unix_ms(1),
            collected: None,
            region: None,
        };
        let mut entity = Entity::default();
        for cell in edits::put(&entity, &draft, stamp).0 {
            entity.merge_cell(cell);
        }
        entity
    }

    fn visible(rows: &BTreeSet<Bytes>) -> Vec<String> {
        let sorted = rows.iter().filter(|row| OrderRow::read(row).is_some());
        assert!(
            sorted.count() >= 3,
            "by name, by family name, by given name"
        );
        let found = rows.iter().filter_map(|row| IndexRow::read(row));
        found
            .filter(|row| row.list != IndexList::Memberships)
            .map(|row| format!("{} {}|{}|{}", row.list as u8, row.first, row.name, row.id))
            .collect()
    }

    #[test]
    fn a_contact_is_found_by_its_words_digits_and_groups_and_not_by_its_note() {
        let entity = entity(&json!({
            "name": "Đặng Lê", "name_parts": {"family": "Đặng", "given": "Lê", "additional": "Thị"}, "organization": "Åström & Co", "note": "secret", "title": "captain",
            "phones": [{"number": "+44 20 7946 0000"}], "emails": [{"address": "Le@Example.org"}],
            "groups": ["Old Friends"]
        }));
        let id = EntityId::new(Collection::Contacts, "x").expect("the id is valid");
        assert_eq!(
            visible(&STORE_HOOKS.index_rows(&id, &entity)),
            [
                "1 dang|dang le|x",
                "1 le|dang le|x",
                "2 2079460000|dang le|x",
                "2 442079460000|dang le|x",
                "2 79460000|dang le|x",
                "2 astrom|dang le|x",
                "2 captain|dang le|x",
                "2 co|dang le|x",
                "2 example|dang le|x",
                "2 friends|dang le|x",
                "2 old|dang le|x",
                "2 org|dang le|x",
                "2 thi|dang le|x",
                "3 dang le|dang le|x",
                "4 Old Friends|dang le|x",
                "5 +442079460000||x",
                "6 le@example.org||x",
            ]
        );
        let other = EntityId::new(Collection::Kv, "x").expect("the id is valid");
        assert!(STORE_HOOKS.index_rows(&other, &entity).is_empty());
    }

    #[test]
    fn only_an_edit_of_unindexed_fields_skips_the_index() {
        let old = entity(&json!({"name": "Ann", "note": "away"}));
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(2));
        for name in UNINDEXED.into_iter().chain(SEARCHED).chain([NAME]) {
            let cells = LwwMapView::new(&old).set(name, b"new", dot, Timestamp::from_unix_ms(2));
            let mut new = old.clone();
            new.merge_under(None, cells);
            let is_same = contact_rows("x", &old) == contact_rows("x", &new);
            assert_eq!(has_same_rows(&old, &new), is_same, "{name}");
        }
    }

    #[test]
    fn the_index_has_a_limit_for_each_contact() {
        let groups: Vec<String> = (0..100)
            .map(|n| {
                let words: Vec<String> = (0..20).map(|m| format!("{n}x{m}")).collect();
                words.join(" ")
            })
            .collect();
        let entity = entity(&json!({"name": "ﷺ".repeat(256), "groups": groups}));
        let terms = ContactTerms::from_entity(&entity).expect("the contact is visible");
        assert!(terms.name.len() <= MAX_SORT_BYTES);
        assert_eq!(terms.other_words.len(), MAX_INDEXED_WORDS);
    }

    #[test]
    fn no_list_shares_its_first_byte_with_an_index_of_the_core() {
        for tag in grapevine_model::StoreHooks::CORE_INDEX_TAGS {
            assert_eq!(IndexList::from_tag(tag), None);
        }
    }

    #[test]
    fn zero_bytes_from_a_peer_do_not_damage_the_index() {
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let mut entity = Entity::default();
        for name in [
            "name",
            "organization",
            "phones/a",
            "emails/a",
            "groups/a\0b",
        ] {
            for cell in LwwMapView::new(&entity).set(name, b"a\0b\xff\x00", dot, Timestamp::ZERO) {
                entity.merge_cell(cell);
            }
        }
        let id = EntityId::new(Collection::Contacts, "i\0d").expect("the id is valid");
        for row in STORE_HOOKS.index_rows(&id, &entity) {
            assert_eq!(STORE_HOOKS.indexed_entity(&row), Some(id.clone()));
            let name = IndexRow::read(&row).map_or("", |row| row.name);
            assert!(name.is_empty() || name == "a b\u{fffd}", "{name}");
        }
        for bad in [
            &b""[..],
            b"\x01",
            b"\x01a\0",
            b"\x09a\0b\0c",
            b"\x03a",
            b"\x03\xff\0a",
        ] {
            assert_eq!(STORE_HOOKS.indexed_entity(bad), None, "{bad:?}");
        }
    }
}
