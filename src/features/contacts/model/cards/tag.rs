//! The tag of a card: it names what a program had read. A program sends the tag back with its next
//! edit.
//!
//! Nodes do not keep old versions of a contact for each other. So the tag itself has all that is
//! needed to find out what the program changed: a short hash of each fact on the card, and the
//! version of the contact, which names the writes whose effect the program could see. Any node can
//! use the tag, also one that never held that version.
//!
//! The text of a card has the whole tag. A header has little room, so the `ETag` of a large card
//! has only a digest of the facts, by which a node recognizes them elsewhere.
//!
//! Law: nodes that hold the same cells give a card the same tag.
//!
//! Limit: if a program drops `X-GRAPEVINE-VERSION` from a large card, the base of its edit can be
//! unknown.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Entity, LwwMapView, Observation};
use grapevine_model::EntityVersion;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    fields::{
        attributes::{
            AWAITED_PREFIX, Attributes, FORMER_PREFIX, GROUP_PREFIX, KIND, encode_value,
            is_bookkeeping,
        },
        element::{Element, Kind},
        entries::{combined, plain_value},
        membership::Membership,
        photo::{parser::PhotoSource, view::is_photo},
        raw_property::{RAW_PREFIX, RawProperty},
    },
    vcard::{convert::line_in, text::push_line, valid::TAG_PROPERTY, version::CardVersion},
};

const FORMAT: u8 = 2;
/// Longer texts are not tags. A group of 100,000 members has one of half this length on its card.
const MAX_TAG_CHARS: usize = 1_024 * 1_024;
/// The maximum length of an `ETag`, without its two quotes. Roundcube can store 255 characters.
const MAX_HEADER_CHARS: usize = 126;

/// A hash of one fact. Of 4 billion changes of a card with one field, one would not be noticed.
pub(super) type Fact = [u8; 4];

/// A hash of the name of an attribute. It finds a fact after somebody else has changed it.
pub(super) type Slot = [u8; 2];
/// The facts of a card, each with its attribute.
pub(super) type Facts = BTreeMap<Fact, Slot>;

/// The version of a card that a program had read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardTag {
    pub(super) version: Observation,
    pub(super) facts: Facts,
    /// The members, if the card is a group.
    pub(super) members: BTreeSet<Fact>,
    /// A hash of the facts and members, and one of the version, if the tag was too long to list
    /// them.
    pub(super) digests: Option<(Fact, Fact)>,
}

impl CardTag {
    /// The tag of the card that `entity` shows now.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Self {
        Self {
            version: Observation::new(entity),
            facts: LwwMapView::new(&combined(entity))
                .iter()
                .filter_map(entry)
                .collect(),
            ..Self::default()
        }
    }

    /// Returns the tag in the form that fits into a header.
    #[must_use]
    pub fn compact(&self) -> Self {
        let fits = |tag: &Self| tag.to_text().len() <= MAX_HEADER_CHARS;
        if fits(self) {
            return self.clone();
        }
        let version = EntityVersion::from_observation(self.version.clone()).to_text();
        let digests = Some((self.content_digest(), hash(&[&version])));
        let mut compact = Self {
            version: self.version.clone(),
            digests,
            ..Self::default()
        };
        if !fits(&compact) {
            compact.version = Observation::default();
        }
        compact
    }

    /// Reverses [`Self::compact`] if one of the `known` cards has the same content.
    pub(super) fn expand(&mut self, mut known: impl Iterator<Item = Self>) {
        if let Some((content, _)) = self.digests
            && let Some(mut found) = known.find(|tag| tag.content_digest() == content)
        {
            if found.compact() != *self {
                found.version = self.version.clone();
            }
            *self = found;
        }
    }

    /// Returns the part of `entity` that has not changed since the version of this tag.
    pub(super) fn unchanged_part(&self, entity: &Entity) -> Self {
        let mut unchanged = entity.clone();
        unchanged.retain(|_, cell| self.version.covers(cell.dot));
        Self::from_entity(&unchanged)
    }

    fn content_digest(&self) -> Fact {
        let all: Vec<Fact> = self.facts.keys().chain(&self.members).copied().collect();
        hash(&[all.as_flattened()])
    }

    /// Returns true if both cards say the same.
    #[must_use]
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.facts.keys().eq(other.facts.keys()) && self.members == other.members
    }

    /// Returns true if this card had all that the card `now` of `entity` says. The groups of a
    /// contact do not count, because a program changes them with other cards.
    #[must_use]
    pub fn includes(&self, now: &Self, entity: &Entity) -> bool {
        let groups = LwwMapView::new(entity).iter();
        let groups = groups.filter(|(name, _)| name.starts_with(GROUP_PREFIX));
        let groups: Facts = groups.filter_map(entry).collect();
        let seen = [&self.facts, &groups, &self.unchanged_part(entity).facts];
        let is_seen = |fact| seen.iter().any(|facts| facts.contains_key(fact));
        now.members.is_subset(&self.members) && now.facts.keys().all(is_seen)
    }

    /// Returns true if the card had this value of an attribute.
    pub(super) fn has(&self, attribute: &str, bytes: &[u8]) -> bool {
        !self.facts.is_empty()
            && fact(attribute, bytes).is_some_and(|fact| self.facts.contains_key(&fact))
    }

    /// Gives each fact the attribute that it has in `stored`, else the one that it had in `read`.
    pub(super) fn update_slots(&mut self, read: &CardRead, stored: &Attributes) {
        let mut known = read.facts();
        known.extend(facts(stored));
        for (fact, slot) in &mut self.facts {
            *slot = *known.get(fact).unwrap_or(slot);
        }
    }

    /// Reads the text that [`Self::to_text`] writes; `None` for any other text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        if text.len() > MAX_TAG_CHARS {
            return None;
        }
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        codec::decode_versioned(FORMAT, &bytes).ok()
    }

    /// Writes the tag as text, in visible ASCII without quotes.
    #[must_use]
    pub fn to_text(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(encode_value(FORMAT, self))
    }

    /// Adds this tag and the last line to the `text` of a card.
    pub(super) fn end_card(&self, mut text: String) -> String {
        push_line(&mut text, &format!("{TAG_PROPERTY}:{}", self.to_text()));
        text + "END:VCARD\r\n"
    }
}

/// Returns the facts of `attributes`.
pub(super) fn facts(attributes: &Attributes) -> Facts {
    let facts = attributes.iter();
    facts
        .filter_map(|(name, bytes)| entry((name, bytes)))
        .collect()
}

fn entry((attribute, bytes): (&str, &[u8])) -> Option<(Fact, Slot)> {
    Some((fact(attribute, bytes)?, slot(attribute)))
}

pub(super) fn slot(attribute: &str) -> Slot {
    let [first, second, ..] = hash(&[attribute]);
    [first, second]
}

pub(super) fn element_fact(kind: Kind, label: Option<&str>, content: &str) -> Fact {
    hash(&[kind.prefix(), label.unwrap_or_default(), content])
}

pub(super) fn member_fact(id: &str) -> Fact {
    hash(&["member", id])
}

/// Returns the hash of what an attribute says on a card; `None` if a program cannot edit it there.
/// The version of the card, the order of its lines, and how a photo is written do not matter.
pub(super) fn fact(attribute: &str, bytes: &[u8]) -> Option<Fact> {
    let of_groups = [KIND, AWAITED_PREFIX, FORMER_PREFIX];
    if is_bookkeeping(attribute) || of_groups.iter().any(|prefix| attribute.starts_with(prefix)) {
        return None;
    }
    if let Some((kind, id)) = Kind::from_attribute(attribute) {
        let Element { label, content, .. } = Element::decode(id, bytes)?;
        return Some(element_fact(kind, label.as_deref(), &content));
    }
    if let Some(membership) = Membership::decode(attribute, bytes) {
        return Some(hash(&[GROUP_PREFIX, &membership.name.text?]));
    }
    if !attribute.starts_with(RAW_PREFIX) {
        return Some(hash(&[attribute.as_bytes(), plain_value(attribute, bytes)]));
    }
    let raw = RawProperty::decode(bytes).filter(|raw| raw.property != "UID")?;
    if is_photo(&raw) {
        match PhotoSource::parse(&raw) {
            PhotoSource::Inline { base64, .. } => {
                return Some(hash(&["photo", base64.trim_end_matches('=')]));
            }
            PhotoSource::Elsewhere(uri) => return Some(hash(&["photo", &uri])),
            PhotoSource::Unreadable(_) => {}
        }
    }
    Some(hash(&[RAW_PREFIX, &line_in(&raw, CardVersion::V3)]))
}

pub(super) fn hash(parts: &[impl AsRef<[u8]>]) -> Fact {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part.as_ref()).update(&[0xff]);
    }
    let hash = hasher.finalize();
    let first = hash.as_bytes().first_chunk();
    *first.expect("a hash has 32 bytes")
}

/// The version that a program had read before it sent a card.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum CardRead {
    /// The card with this tag.
    Version(CardTag),
    /// Nothing: it adds the card.
    Nothing,
    /// It does not say.
    Unknown,
}

impl CardRead {
    /// Returns the facts that the program is known to have read.
    pub(super) fn facts(&self) -> Facts {
        match self {
            Self::Version(tag) => tag.facts.clone(),
            Self::Nothing | Self::Unknown => Facts::new(),
        }
    }

    /// Returns true if the program had read that the contact `id` is a member of the group.
    #[must_use]
    pub fn has_member(&self, id: &str) -> bool {
        matches!(self, Self::Version(tag) if tag.members.contains(&member_fact(id)))
    }
}
