//! Cards that are groups, as Apple and RFC 6350 (sections 6.1.4 and 6.6.5) write them.
//!
//! The members of a group are the contacts that name it among their groups. So the card of a group
//! stores its name and its other properties, and of its members only those that no contact has yet.
//! It is in the collection of contacts, but it is not shown as one.

use std::collections::{BTreeMap, BTreeSet};

use grapevine_crdt::{Entity, FieldCell, LwwMap};

use super::{
    TAG_PROPERTY,
    name::own_name,
    tag::{CardTag, Fact, hash},
};
use crate::{
    attributes::{Attributes, CARD_NAME, CARD_UID, GROUP_PREFIX, KIND, NAME},
    edits::{Change, WriteStamp, diff},
    identity::{id_of_uid, parse_uuid},
    raw_property::RawProperty,
    vcard::{
        convert::line_in,
        groups::{group_name, named},
        lines::RawCards,
        parser::uid_and_id,
        text::{escaped, push_line},
        version::CardVersion,
    },
};

/// The kind of a stored card that is a group.
const GROUP: &[u8] = b"group";
/// The prefix of the attributes with the `UID`s of members that no contact has yet.
const AWAITED_PREFIX: &str = "member/";
/// The mark before such a `UID` in the index. No group has it in its name.
pub const AWAITED: char = '\u{1}';
const URN: &str = "urn:uuid:";
/// The tag of a larger group has one hash for all members, because a header has little room.
const MAX_TAGGED_MEMBERS: usize = 1_000;
/// The properties that are written anew.
const OWN_PROPERTIES: [&str; 6] = ["VERSION", "KIND", "MEMBER", "FN", "N", TAG_PROPERTY];

/// The card of a group that a program sent.
#[derive(Clone, Debug)]
pub struct SentGroup {
    /// The name of the group.
    pub name: String,
    /// The `UID`s of its members.
    pub members: BTreeSet<String>,
    /// What the program had read, if the card says it.
    pub tag: Option<CardTag>,
    raw: Vec<RawProperty>,
}

impl SentGroup {
    /// Reads a card; `None` if it is not that of a group with a name.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let lines = RawCards::new(bytes, None).ok()?.next().ok()??.lines;
        let mut group = Self {
            name: group_name(&lines)?,
            members: BTreeSet::new(),
            tag: None,
            raw: Vec::new(),
        };
        let mut named_lines = lines.iter().filter_map(named);
        let version = named_lines.find(|(name, _)| name == "VERSION");
        let version = version.map_or("3.0", |(_, version)| version);
        for (order, line) in (0..).zip(&lines) {
            let Some((property, value)) = named(line) else {
                continue;
            };
            if property == "MEMBER" {
                let uid = value.strip_prefix(URN).unwrap_or(value);
                group.members.insert(uid.to_owned());
            } else if property == TAG_PROPERTY {
                group.tag = CardTag::from_text(value);
            } else if !OWN_PROPERTIES.contains(&property.as_str()) {
                group.raw.push(RawProperty {
                    order,
                    property,
                    version: version.to_owned(),
                    line: line.text.clone(),
                    field: None,
                });
            }
        }
        Some(group)
    }
}

/// Returns those of the members `stored` that a program removed, which sent the members `sent`.
/// `read` is the tag of the group that it had read, and `now` the present one.
#[must_use]
pub fn removed_members(
    stored: &BTreeSet<String>,
    sent: &BTreeSet<String>,
    read: Option<&CardTag>,
    now: &CardTag,
) -> BTreeSet<String> {
    let had = |id: &&String| {
        read.is_none_or(|read| read.facts.contains(&member(id)) || read.facts == now.facts)
    };
    stored.difference(sent).filter(had).cloned().collect()
}

/// Returns the name of the group whose card `entity` is; `None` for a contact.
#[must_use]
pub fn group_of_card(entity: &Entity) -> Option<String> {
    let map = LwwMap::new(entity);
    let name = map.get(NAME).filter(|_| map.get(KIND) == Some(GROUP));
    name.map(|name| String::from_utf8_lossy(name).into_owned())
}

/// Returns the groups that a change of the contact may have changed: those that it is in, and those
/// that it has left.
pub fn touched_groups(entity: &Entity) -> impl Iterator<Item = &str> {
    let names = entity.fields().filter_map(|(key, _)| key.attribute());
    names.filter_map(|name| name.strip_prefix(GROUP_PREFIX))
}

/// Returns the `UID`s of members that the card of a group still waits for.
pub(crate) fn awaited_members(entity: &Entity) -> impl Iterator<Item = &str> {
    let names = LwwMap::new(entity).iter().map(|(name, _)| name);
    names.filter_map(|name| name.strip_prefix(AWAITED_PREFIX))
}

/// Returns the `UID` on the card of the contact `id`.
#[must_use]
pub fn uid_of_card(id: &str, entity: &Entity) -> String {
    if let Some(uid) = LwwMap::new(entity).get(CARD_UID) {
        return String::from_utf8_lossy(uid).into_owned();
    }
    let raw = RawProperty::read_all(entity);
    let raw = raw.iter().find(|(_, raw)| raw.property == "UID");
    let uid = raw.and_then(|(_, raw)| uid_and_id(raw));
    uid.filter(|(uid, found)| found == id || uid == id)
        .map_or_else(|| id.to_owned(), |(uid, _)| uid)
}

/// Writes the card `name` of a group under the id `id`. `awaited` are the `UID`s of members that no
/// contact has yet.
#[must_use]
pub fn put_group_card(
    (id, name): (&str, &str),
    entity: &Entity,
    sent: &SentGroup,
    awaited: &[String],
    stamp: WriteStamp<'_>,
) -> (Vec<FieldCell>, Change) {
    let mut target = Attributes::new();
    target.insert(KIND.to_owned(), GROUP.to_vec());
    target.insert(NAME.to_owned(), sent.name.clone().into_bytes());
    target.extend(sent.raw.iter().map(|raw| raw.encode(0)));
    let awaited = awaited.iter();
    target.extend(awaited.map(|uid| (format!("{AWAITED_PREFIX}{uid}"), Vec::new())));
    if !entity.is_visible() && own_name(id) != name {
        target.insert(CARD_NAME.to_owned(), name.as_bytes().to_vec());
    }
    diff(entity, target, stamp)
}

/// Returns the tag of the card of a group. `members` are the ids of its members.
#[must_use]
pub fn group_tag(entity: &Entity, members: &BTreeSet<String>) -> CardTag {
    let mut tag = CardTag::from_entity(entity);
    if members.len() <= MAX_TAGGED_MEMBERS {
        tag.facts.extend(members.iter().map(|id| member(id)));
    } else {
        let all: Vec<&str> = members.iter().map(String::as_str).collect();
        tag.facts.insert(hash(&all));
    }
    tag
}

fn member(id: &str) -> Fact {
    hash(&["member", id])
}

/// Returns the card of a group. `members` are the `UID`s of its members, by their ids.
#[must_use]
pub fn served_group(
    id: &str,
    entity: &Entity,
    members: &BTreeMap<String, String>,
    tag: &CardTag,
    version: CardVersion,
) -> Option<String> {
    let name = escaped(&group_of_card(entity)?);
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
    lines.extend(raw.iter().map(|(_, raw)| line_in(raw, version)));
    let awaited = awaited_members(entity).filter(|uid| !members.contains_key(&id_of_uid(uid)));
    for uid in members.values().map(String::as_str).chain(awaited) {
        let uid = parse_uuid(uid).map_or(uid, |_| uid.trim_start_matches(URN));
        lines.push(format!("{apple}MEMBER:{URN}{uid}"));
    }
    lines.push(format!("{TAG_PROPERTY}:{}", tag.to_text()));
    lines.push("END:VCARD".to_owned());
    let mut text = String::new();
    for line in &lines {
        push_line(&mut text, line);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_that_the_program_had_seen_are_removed() {
        let ids = |ids: &[&str]| {
            ids.iter()
                .map(|id| (*id).to_owned())
                .collect::<BTreeSet<_>>()
        };
        let entity = Entity::default();
        let read = group_tag(&entity, &ids(&["a", "b"]));
        let stored = ids(&["a", "b", "c"]);
        let now = group_tag(&entity, &stored);
        let removed = removed_members(&stored, &ids(&["a"]), Some(&read), &now);
        assert_eq!(removed, ids(&["b"]));
        assert_eq!(
            removed_members(&stored, &ids(&["a"]), None, &now),
            ids(&["b", "c"])
        );
        // The tag of a large group does not name its members, but it still tells whether it is the
        // present one.
        let many: BTreeSet<String> = (0..2_000).map(|number| number.to_string()).collect();
        let now = group_tag(&entity, &many);
        assert!(now.to_text().len() < 100);
        assert_eq!(
            removed_members(&many, &ids(&["7"]), Some(&now), &now).len(),
            1_999
        );
        assert!(removed_members(&many, &ids(&["7"]), Some(&read), &now).is_empty());
    }
}
