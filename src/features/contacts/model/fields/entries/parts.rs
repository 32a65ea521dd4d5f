//! The value of an entry as a list of texts, so that all kinds of entries merge by one rule.

use crate::{
    fields::{
        address_parts::AddressParts,
        element::{Element, Kind},
        name_parts::{NameParts, NamePartsExt as _},
    },
    phone::digits::phone_key,
    search::fold::fold,
};

/// The indexes of the parts of an element. A postal address has several parts from `CONTENT` on.
const POSITION: usize = 0;
pub(super) const LABEL: usize = 1;
pub(super) const CONTENT: usize = 2;

/// Returns true if the value of this attribute has parts.
pub(crate) fn is_entry(attribute: &str) -> bool {
    attribute == NameParts::FIELD || Kind::from_attribute(attribute).is_some()
}

/// The parts of an element or of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Parts {
    /// `None` for a name.
    kind: Option<Kind>,
    pub(super) texts: Vec<Option<String>>,
    /// It changes together with the number.
    e164: Option<String>,
}

impl Parts {
    pub(super) fn decode(attribute: &str, bytes: &[u8]) -> Option<Self> {
        if attribute == NameParts::FIELD {
            let name = NameParts::decode(bytes)?;
            return Some(Self {
                kind: None,
                texts: name.parts().map(|part| part.map(str::to_owned)).into(),
                e164: None,
            });
        }
        let (kind, _) = Kind::from_attribute(attribute)?;
        let element = Element::decode("", bytes)?;
        let mut texts = vec![Some(element.order.to_string()), element.label];
        if kind == Kind::Address {
            texts.extend(AddressParts::from_content(&element.content).into_parts());
        } else {
            texts.push(Some(element.content));
        }
        Some(Self {
            kind: Some(kind),
            texts,
            e164: element.e164,
        })
    }

    /// Returns `None` for a name or an address without any part.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        let Some(kind) = self.kind else {
            return Some(NameParts::from_parts(self.texts.clone().try_into().ok()?)?.encode());
        };
        let content = if kind == Kind::Address {
            AddressParts::from_parts(self.texts[CONTENT..].to_vec().try_into().ok()?)?.content()
        } else {
            self.texts[CONTENT].clone()?
        };
        let element = Element {
            id: String::new(),
            order: self.texts[POSITION].as_ref()?.parse().ok()?,
            label: self.texts[LABEL].clone(),
            content,
            e164: self.e164.clone(),
        };
        Some(element.encode(kind).1)
    }

    /// Replaces the part `index` with that of `other`.
    pub(super) fn copy_part(&mut self, other: &Self, index: usize) {
        self.texts[index].clone_from(&other.texts[index]);
        if index == CONTENT {
            self.e164.clone_from(&other.e164);
        }
    }

    /// Returns true if the part `index` is the position of an element in its list.
    pub(super) const fn is_position(&self, index: usize) -> bool {
        self.kind.is_some() && index == POSITION
    }

    /// Returns the content without its spelling. Two elements are the same number or address if
    /// they share a key. A name has no keys.
    ///
    /// This is stricter than the search for duplicates, because nobody confirms the result.
    pub(super) fn keys(&self) -> Vec<(Kind, String)> {
        let Some(kind) = self.kind else {
            return Vec::new();
        };
        let text = self.texts[CONTENT].as_deref().unwrap_or_default().trim();
        // Other characters can be an extension, which the E.164 form leaves out.
        let is_plain = |c: char| c.is_numeric() || c.is_whitespace() || "+-‐‑–./()".contains(c);
        let keys = match kind {
            Kind::Phone if text.chars().all(is_plain) => {
                let digits = phone_key(text).replace([' ', '-'], "");
                let e164 = self.e164.clone().filter(|e164| *e164 != digits);
                e164.into_iter().chain([digits]).collect()
            }
            Kind::Phone | Kind::Email => vec![text.to_lowercase().replace(' ', "")],
            Kind::Url => vec![url_key(text)],
            Kind::Address => {
                let parts = self.texts[CONTENT..].iter();
                let parts = parts.map(|part| fold(part.as_deref().unwrap_or_default()));
                vec![parts.collect::<Vec<_>>().join("\n")]
            }
        };
        keys.into_iter().map(|key| (kind, key)).collect()
    }

    /// Returns true if both are the same number or address, in any spelling.
    pub(super) fn has_same_content(&self, other: &Self) -> bool {
        let keys = self.keys();
        other.keys().iter().any(|key| keys.contains(key))
    }
}

/// The scheme and the host of a URL are case-insensitive, and its path is not.
fn url_key(url: &str) -> String {
    let host = url.find("://").map_or(0, |scheme| scheme + "://".len());
    let path = url[host..].find(['/', '?', '#']);
    let (origin, path) = url.split_at(path.map_or(url.len(), |path| host + path));
    origin.to_lowercase() + path.trim_end_matches('/')
}

/// Merges two edits of one entry, if they changed different parts. The caller has only a hash of
/// the value that both began with, and recognizes it with `is_base`.
///
/// Each part of that value is still in one of the two edits. So this tries all mixes, at most 256.
/// The opposite mix has both changes.
pub(crate) fn rebase(
    attribute: &str,
    stored: &[u8],
    edited: &[u8],
    is_base: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let stored = Parts::decode(attribute, stored)?;
    let edited = Parts::decode(attribute, edited)?;
    let differing: Vec<usize> = (0..stored.texts.len())
        .filter(|index| !stored.is_position(*index) && stored.texts[*index] != edited.texts[*index])
        .collect();
    let mix = |mask: u32| {
        let mut mix = edited.clone();
        for (bit, index) in differing.iter().enumerate() {
            if mask & (1 << bit) != 0 {
                mix.copy_part(&stored, *index);
            }
        }
        mix.encode()
    };
    // Both have changed something, so neither of them is the base.
    let mut masks = 1..(1 << differing.len()) - 1;
    let base = masks.find(|mask| mix(*mask).is_some_and(|bytes| is_base(&bytes)))?;
    mix(!base)
}
