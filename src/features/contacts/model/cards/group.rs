//! Cards that are groups, as Apple and RFC 6350 (sections 6.1.4 and 6.6.5) write them.
//!
//! The contacts store their [memberships](crate::fields::membership). So the card of a group stores
//! its name and its other properties, and of its members only those that no contact has yet. It is
//! in the collection of contacts, but it is not shown as one. A group has a stored card only after
//! a program has written it. Until then, its card follows from its members. A rename through the
//! API stores only the name, and programs see such a group as before.

use std::collections::BTreeSet;

use grapevine_api::{GroupRename, InvalidField};
use grapevine_crdt::raw::{Entity, FieldCell, LwwMapView, Timestamp};
use serde::{Deserialize, Serialize};

use super::{
    changes::CardChanges,
    name::own_name,
    program::CardSender,
    sent::{NO_NAME, SentCard, only_card, repaired},
    tag::{CardTag, facts, member_fact},
};
use crate::{
    editing::{
        draft::{check_group, fit_group},
        edits::{ContactEdit, WriteStamp, diff},
    },
    fields::{
        attributes::{
            AWAITED_PREFIX, Attributes, CARD_NAME, CARD_UID, FORMER_PREFIX, KIND, NAME, is_contact,
            stored_field, visible_text,
        },
        entries::last_values,
        membership::ContactGroupName,
        raw_property::{MAX_RAW_PROPERTIES, RawProperty},
    },
    identity::uid::{id_of_uid, parse_uuid},
    vcard::{
        groups::{group_name, is_group, named},
        parser::uid_and_id,
        text::{escaped, push_line},
        valid::{TAG_PROPERTY, ValidLines},
        version::CardVersion,
    },
};

/// The kind of a stored card that is a group.
const GROUP: &[u8] = b"group";
/// The attribute that marks a group whose card no program has written.
const NAME_ONLY: &str = "name_only";
const URN: &str = "urn:uuid:";
/// The maximum number of former names that a group remembers. The oldest is forgotten.
const MAX_FORMER_NAMES: usize = 8;
/// The properties that are written anew.
const OWN_PROPERTIES: [&str; 6] = ["VERSION", "KIND", "MEMBER", "FN", "N", TAG_PROPERTY];

/// The card of a group that a program sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SentGroupCard {
    /// The name of the group.
    pub name: String,
    /// The `UID`s of its members; `None` if the program does not know groups.
    pub members: Option<BTreeSet<String>>,
    /// The version that the program had read, if the card says it.
    pub tag: Option<CardTag>,
    raw: Vec<RawProperty>,
}

impl SentGroupCard {
    /// Reads a card; `None` if it is not that of a group.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let card = only_card(bytes).ok().filter(|card| is_group(&card.lines))?;
        let lines = repaired(card).lines;
        let mut members = BTreeSet::new();
        let mut tag = None;
        let mut raw = Vec::new();
        let mut named_lines = lines.iter().filter_map(named);
        let version = named_lines.find(|(name, _)| name == "VERSION");
        let version = version.map_or("3.0", |(_, version)| version);
        for (order, line) in (0..).zip(&lines) {
            let Some((property, value)) = named(line) else {
                continue;
            };
            if property == "MEMBER" {
                members.insert(value.strip_prefix(URN).unwrap_or(value).to_owned());
            } else if property == TAG_PROPERTY {
                tag = CardTag::from_text(value);
            } else if !OWN_PROPERTIES.contains(&property.as_str()) && raw.len() < MAX_RAW_PROPERTIES
            {
                raw.push(RawProperty {
                    order,
                    property,
                    version: version.to_owned(),
                    line: line.text.clone(),
                    field: None,
                });
            }
        }
        Some(Self {
            name: group_name(&lines).unwrap_or_else(|| NO_NAME.to_owned()),
            members: Some(members),
            tag,
            raw,
        })
    }

    /// A card that only has a name.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        Self {
            name: fit_group(name).unwrap_or_else(|| NO_NAME.to_owned()),
            members: None,
            tag: None,
            raw: Vec::new(),
        }
    }

    /// The card of a group from a program that took it for a person.
    #[must_use]
    pub fn from_person(card: &SentCard) -> Self {
        Self {
            tag: card.tag().cloned(),
            raw: card.card.raw.clone(),
            ..Self::from_name(&card.card.draft.name)
        }
    }

    /// Removes the `UID`, because a contact has it.
    pub fn omit_uid(&mut self) {
        self.raw.retain(|raw| raw.property != "UID");
    }

    /// Returns the tag that this card has without a version. `members` are ids of contacts.
    #[must_use]
    pub fn content<'a>(&self, members: impl Iterator<Item = &'a String>) -> CardTag {
        CardTag {
            facts: facts(&self.attributes()),
            members: members.map(|id| member_fact(id)).collect(),
            ..CardTag::default()
        }
    }

    fn attributes(&self) -> Attributes {
        let mut attributes: Attributes = self.raw.iter().map(|raw| raw.encode(0)).collect();
        attributes.insert(NAME.to_owned(), self.name.clone().into_bytes());
        attributes
    }
}

/// The write of the card of a group, without its members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupCardWrite {
    /// The name of the card; `None` if the card was sent under the name of a contact.
    pub name: Option<String>,
    /// The parsed vCard of the group, as the address book program sent it.
    pub sent: SentGroupCard,
    /// The result of [`SentGroupCard::content`].
    pub content: CardTag,
    /// The program, and what it says about the version that it edited.
    pub sender: CardSender,
    /// The name of the group before the write; `None` if it does not exist.
    pub current_name: Option<String>,
    /// The `UID`s of members that no contact has yet.
    pub awaited: BTreeSet<String>,
}

impl GroupCardWrite {
    /// Returns the cells that merge the card into the group `id`.
    #[must_use]
    pub fn cells(&self, id: &str, entity: &Entity, stamp: WriteStamp<'_>) -> ContactEdit {
        let read = self.sender.read(entity);
        let new = self.sent.attributes();
        let mut stored = last_values(entity);
        // A group can exist through its members alone. No visible card has its name then, so we add
        // the name here, to notice a rename.
        if let Some(name) = self.current_name.as_ref().filter(|_| !entity.is_visible()) {
            stored.insert(NAME.to_owned(), name.clone().into_bytes());
        }
        let mut target = if stored.contains_key(NAME) {
            // A program that does not know groups sends only the name, so a missing property is
            // no deletion. The name itself can only be replaced.
            let may_delete = |name: &str, _: &[u8]| name != NAME && self.sent.members.is_some();
            CardChanges::new(&read, &new).single_values((entity, &stored), new, may_delete)
        } else {
            new
        };
        target.insert(KIND.to_owned(), GROUP.to_vec());
        // A program has now written the card, so the mark `NAME_ONLY` goes. `self.awaited` is the
        // complete list, so it replaces the stored list.
        target.retain(|name, _| name != NAME_ONLY && !name.starts_with(AWAITED_PREFIX));
        let awaited = self.awaited.iter();
        target.extend(awaited.map(|uid| (format!("{AWAITED_PREFIX}{uid}"), Vec::new())));
        // Programs know a card by its name, so only a new group takes the name of the sent card.
        // The default name follows from the id, and is not stored.
        if let Some(name) = self.name.as_ref().filter(|name| own_name(id) != **name)
            && self.current_name.is_none()
        {
            target.insert(CARD_NAME.to_owned(), name.as_bytes().to_vec());
        }
        // Memberships can still have the old name of a renamed group, so the group remembers it.
        if let Some(former) = stored
            .get(NAME)
            .filter(|name| target.get(NAME) != Some(name))
        {
            remember_name(entity, &mut target, &String::from_utf8_lossy(former));
        }
        let (mut cells, change) = diff(entity, target, stamp);
        // The receipt records what this program sent, for the comparison with its next card.
        let sent = (&read, self.content.clone());
        self.sender.add_receipt(entity, sent, &mut cells, stamp);
        (cells, change)
    }
}

/// Returns the cells of the write `stamp` that rename a group. Its members are not changed.
pub fn rename_group(
    entity: &Entity,
    rename: &GroupRename,
    stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, InvalidField> {
    check_group(&rename.to).map_err(|detail| InvalidField::new("to", detail))?;
    if is_contact(entity) {
        return Err(InvalidField::new(
            "from",
            "names a group whose id belongs to a contact",
        ));
    }
    let mut target = last_values(entity);
    if target.insert(KIND.to_owned(), GROUP.to_vec()).is_none() {
        target.insert(NAME_ONLY.to_owned(), Vec::new());
    }
    target.insert(NAME.to_owned(), rename.to.clone().into_bytes());
    remember_name(entity, &mut target, &rename.from);
    Ok(diff(entity, target, stamp).0)
}

/// Returns true if `entity` shows a contact, or a group whose card a program has written.
#[must_use]
pub fn has_own_card(entity: &Entity) -> bool {
    entity.is_visible() && LwwMapView::new(entity).get(NAME_ONLY).is_none()
}

/// Adds `former` to the former names in `target`.
fn remember_name(entity: &Entity, target: &mut Attributes, former: &str) {
    let stored = entity.attributes(FORMER_PREFIX);
    let stored: BTreeSet<_> = stored
        .map(|(name, field)| (field.winner().rank, name))
        .collect();
    for (_, oldest) in stored.iter().rev().skip(MAX_FORMER_NAMES - 1) {
        target.remove(*oldest);
    }
    let current = String::from_utf8_lossy(target.get(NAME).map_or(&[], Vec::as_slice));
    let attribute = format!("{FORMER_PREFIX}{current}");
    target.remove(&attribute);
    target.insert(format!("{FORMER_PREFIX}{former}"), Vec::new());
}

/// Returns the name of the group whose stored card `entity` is; `None` for a contact.
#[must_use]
pub fn group_of_card(entity: &Entity) -> Option<ContactGroupName> {
    let name = visible_text(entity, NAME).filter(|_| is_group_card(entity))?;
    let field = stored_field(entity, NAME)?;
    Some(ContactGroupName {
        text: Some(name),
        since: field.winner().rank.time(),
    })
}

/// Returns true if `entity` is the stored card of a group, also a deleted one.
#[must_use]
pub fn is_group_card(entity: &Entity) -> bool {
    let kind = stored_field(entity, KIND);
    kind.is_some_and(|kind| kind.winner().bytes() == Some(GROUP))
}

/// Returns the former names of a group, each with the time when the group lost it.
pub fn former_names(entity: &Entity) -> impl Iterator<Item = (&str, Timestamp)> {
    let fields = entity.attributes(FORMER_PREFIX);
    fields
        .filter(|(_, field)| field.winner().bytes().is_some())
        .map(|(name, field)| (&name[FORMER_PREFIX.len()..], field.winner().rank.time()))
}

/// Returns the `UID`s of members that the card of a group still waits for.
pub fn awaited_members(entity: &Entity) -> impl Iterator<Item = &str> {
    let names = LwwMapView::new(entity).iter().map(|(name, _)| name);
    names.filter_map(|name| name.strip_prefix(AWAITED_PREFIX))
}

/// Returns the cells of the write `stamp` after which a group no longer waits for `uid`.
#[must_use]
pub fn stop_awaiting(entity: &Entity, uid: &str, stamp: WriteStamp<'_>) -> Vec<FieldCell> {
    let map = LwwMapView::new(entity);
    let name = format!("{AWAITED_PREFIX}{uid}");
    let cells = map
        .get(&name)
        .map(|_| map.unset(&name, stamp.dot, stamp.time));
    cells.unwrap_or_default()
}

/// Returns the `UID` on the card of the contact `id`.
#[must_use]
pub fn uid_of_card(id: &str, entity: &Entity) -> String {
    if let Some(uid) = visible_text(entity, CARD_UID) {
        return uid;
    }
    let raw = RawProperty::read_all(entity);
    let raw = raw.iter().find(|(_, raw)| raw.property == "UID");
    let uid = raw.and_then(|(_, raw)| uid_and_id(raw));
    uid.filter(|(uid, found)| found == id || uid == id)
        .map_or_else(|| id.to_owned(), |(uid, _)| uid)
}

/// A group that exists.
#[derive(Clone, Debug)]
pub struct ContactGroup {
    /// The name that people see. The card of the group has it as `FN`.
    pub name: String,
    /// The ids of the contacts in it.
    pub members: BTreeSet<String>,
}

impl ContactGroup {
    /// Returns the tag of its card. `entity` has the id of the group, and may be empty or deleted.
    #[must_use]
    pub fn tag(&self, entity: &Entity) -> CardTag {
        let mut tag = CardTag::from_entity(entity);
        let name = [(NAME.to_owned(), self.name.clone().into_bytes())];
        tag.facts.extend(facts(&name.into()));
        let awaited = awaited_members(entity).map(id_of_uid);
        let members = self.members.iter().cloned().chain(awaited);
        tag.members = members.map(|id| member_fact(&id)).collect();
        tag
    }

    /// Returns the card of the group `id`. `uids` are those of its members.
    #[must_use]
    pub fn card(
        &self,
        (id, entity): (&str, &Entity),
        uids: &[String],
        tag: &CardTag,
        version: CardVersion,
    ) -> String {
        let name = escaped(&self.name);
        let apple = match version {
            CardVersion::V3 => "X-ADDRESSBOOKSERVER-",
            CardVersion::V4 => "",
        };
        let raw = RawProperty::read_all(entity);
        let mut lines = vec![
            "BEGIN:VCARD".to_owned(),
            format!("VERSION:{}", version.name()),
            format!("FN:{name}"),
            format!("N:{name};;;;"),
            format!("{apple}KIND:group"),
        ];
        if raw.iter().all(|(_, raw)| raw.property != "UID") {
            lines.push(format!("UID:{}", escaped(id)));
        }
        let mut valid = ValidLines::new(version);
        lines.extend(raw.iter().filter_map(|(_, raw)| valid.line(raw)));
        let awaited = awaited_members(entity).filter(|uid| !self.members.contains(&id_of_uid(uid)));
        for uid in uids.iter().map(String::as_str).chain(awaited) {
            let uid = parse_uuid(uid).map_or(uid, |_| uid.trim_start_matches(URN));
            lines.push(format!("{apple}MEMBER:{URN}{uid}"));
        }
        let mut text = String::new();
        for line in &lines {
            push_line(&mut text, line);
        }
        tag.end_card(text)
    }
}
