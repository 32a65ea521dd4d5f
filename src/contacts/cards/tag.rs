//! The tag of a card: it names what a program had read. A program sends the tag back with its next
//! edit.
//!
//! Nodes do not keep old versions of a contact for each other. So the tag itself has all that is
//! needed to find out what the program changed: a short hash of each fact on the card, and the
//! version of the contact, which names the writes whose effect the program could see. Any node can
//! use the tag, also one that never held that version.
//!
//! Law: nodes that hold the same cells give a card the same tag.

use std::collections::BTreeSet;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_crdt::{Entity, LwwMap};
use grapevine_model::EntityVersion;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::{
    attributes::{Attributes, is_bookkeeping},
    element::{Element, Kind},
    photo::{parser::PhotoSource, view::is_photo},
    raw_property::{RAW_PREFIX, RawProperty},
    vcard::{convert::line_in, version::CardVersion},
};

const FORMAT: u8 = 1;
/// Longer texts are not tags. A contact with all that it may hold has one of 6,000 characters.
const MAX_TAG_CHARS: usize = 24 * 1_024;

/// A hash of one fact. Of 4 billion changes of a card with one field, one would not be noticed.
pub(super) type Fact = [u8; 4];

/// What a program had read of a card.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CardTag {
    pub(super) version: EntityVersion,
    pub(super) facts: BTreeSet<Fact>,
}

impl CardTag {
    /// The tag of the card that `entity` shows now.
    #[must_use]
    pub fn from_entity(entity: &Entity) -> Self {
        let visible = LwwMap::new(entity).iter();
        Self {
            version: EntityVersion::from_entity(entity),
            facts: visible
                .filter_map(|(name, bytes)| fact(name, bytes))
                .collect(),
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
        let bytes = codec::encode_versioned(FORMAT, self);
        BASE64_URL_SAFE_NO_PAD
            .encode(bytes.expect("a tag is far smaller than the limit of the codec"))
    }

    /// The version of the contact that the program had read.
    #[must_use]
    pub const fn version(&self) -> &EntityVersion {
        &self.version
    }
}

/// Returns the facts of `attributes`, by the names of the attributes.
pub(super) fn facts(attributes: &Attributes) -> BTreeSet<Fact> {
    let facts = attributes.iter();
    facts
        .filter_map(|(name, bytes)| fact(name, bytes))
        .collect()
}

/// Returns the hash of what an attribute says on a card; `None` if it is not on the card. The
/// version of the card, the order of its lines, and how a photo is written do not matter.
pub(super) fn fact(attribute: &str, bytes: &[u8]) -> Option<Fact> {
    if is_bookkeeping(attribute) {
        return None;
    }
    if let Some((kind, id)) = Kind::from_attribute(attribute) {
        let element = Element::decode(id, bytes)?;
        let label = element.label.unwrap_or_default();
        return Some(hash(&[kind.prefix(), &label, &element.content]));
    }
    if !attribute.starts_with(RAW_PREFIX) {
        return Some(hash_bytes(&[attribute.as_bytes(), bytes]));
    }
    let raw = RawProperty::decode(bytes)?;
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

pub(super) fn hash(parts: &[&str]) -> Fact {
    let parts: Vec<&[u8]> = parts.iter().map(|part| part.as_bytes()).collect();
    hash_bytes(&parts)
}

fn hash_bytes(parts: &[&[u8]]) -> Fact {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part).update(&[0xff]);
    }
    let hash = hasher.finalize();
    let first = hash.as_bytes().first_chunk();
    *first.expect("a hash has 32 bytes")
}
