//! Keeps a card valid although its lines come from several cards, or from a careless program.
//!
//! Two writers can each add a `REV`, or each choose the prefix `item1`. The contact stores all
//! these lines, and every node repairs them in the same way when it writes the card.

use std::{cmp::Reverse, collections::BTreeSet};

use base64::Engine as _;
use grapevine_crdt::raw::Entity;

use super::{
    convert::line_in,
    parser::{raw_labels, reread},
    text::{BROKEN_ENCODING, TOLERANT_BASE64, escaped},
    version::CardVersion,
};
use crate::{
    ContactDraft, RawProperty,
    fields::{attributes::stored_field, element::Kind},
};

/// The property with the tag of a card. A program that keeps unknown properties returns it with its
/// edit.
pub(crate) const TAG_PROPERTY: &str = "X-GRAPEVINE-VERSION";
/// The property that holds a line which is not a property.
pub(crate) const UNREADABLE: &str = "X-GRAPEVINE-UNREADABLE";
const LABEL: &str = "X-ABLABEL";
/// Properties that a card of either version may have only once.
const ONCE: [&str; 8] = [
    "BDAY",
    "ANNIVERSARY",
    "GENDER",
    "KIND",
    "N",
    "PRODID",
    "REV",
    "UID",
];

/// Converts the raw lines of one card.
pub(crate) struct ValidLines {
    version: CardVersion,
    /// The properties of [`ONCE`] that the card has already.
    present: BTreeSet<&'static str>,
}

impl ValidLines {
    pub(crate) const fn new(version: CardVersion) -> Self {
        Self {
            version,
            present: BTreeSet::new(),
        }
    }

    /// Notes that the card has `property`. Returns false if that is once too often.
    pub(super) fn insert(&mut self, property: &str) -> bool {
        let single = ONCE.into_iter().find(|name| *name == property);
        single.is_none_or(|name| self.present.insert(name))
    }

    /// Returns the line of `raw`. One that the card must not have becomes an extension, or is left
    /// out if no person has typed it.
    pub(crate) fn line(&mut self, raw: &RawProperty) -> Option<String> {
        let mut line = line_in(raw, self.version);
        let name = &line[..line.find([':', ';'])?];
        let is_token = |text: &str| {
            !text.is_empty()
                && text
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        };
        if !name.splitn(2, '.').all(is_token) {
            return Some(format!("{UNREADABLE}:{}", escaped(&line)));
        }
        // The same value in another language or calendar does not count (RFC 6350, section 5.4).
        let is_alternative = self.version == CardVersion::V4 && line.contains(";ALTID=");
        let is_allowed = self.insert(&raw.property) || is_alternative;
        match (is_allowed, raw.property.as_str()) {
            (_, TAG_PROPERTY) | (false, "PRODID" | "REV") => return None,
            (false, _) => line.insert_str(name.find('.').map_or(0, |dot| dot + 1), "X-"),
            (true, _) => {}
        }
        repair_base64(&mut line);
        Some(line)
    }
}

/// Adds missing padding. Data that cannot be decoded stays, but gets another parameter, because
/// other programs would refuse the whole card.
fn repair_base64(line: &mut String) -> Option<()> {
    let (head, value) = line.split_once(':')?;
    let parameter = head.to_ascii_uppercase().find(";ENCODING=B")?;
    let padded: String = value.split_ascii_whitespace().collect();
    let digits = padded.trim_end_matches('=');
    if TOLERANT_BASE64.decode(digits).is_ok() {
        let missing = digits
            .len()
            .next_multiple_of(4)
            .saturating_sub(padded.len());
        line.push_str(&"=".repeat(missing));
    } else {
        line.replace_range(parameter..parameter + ";ENCODING=".len(), BROKEN_ENCODING);
    }
    Some(())
}

/// Returns the raw lines of a contact, with the names of their attributes. No prefix has two
/// labels.
pub(super) fn with_unique_labels(
    entity: &Entity,
    contact: &ContactDraft,
) -> Vec<(String, RawProperty)> {
    let mut lines = RawProperty::read_all(entity);
    let mut prefixes: BTreeSet<_> = lines
        .iter()
        .filter_map(|(_, line)| line_group(line))
        .collect();
    for prefix in prefixes.clone() {
        let group =
            (0..lines.len()).filter(|index| line_group(&lines[*index].1).as_ref() == Some(&prefix));
        let (labels, others): (Vec<_>, Vec<_>) =
            group.partition(|index| lines[*index].1.property == LABEL);
        if labels.len() < 2 {
            continue;
        }
        let best_label = |line: usize| {
            labels
                .iter()
                .copied()
                .max_by_key(|label| affinity(entity, contact, &lines[line], &lines[*label]))
        };
        let owners: Vec<_> = others
            .into_iter()
            .map(|index| (best_label(index), index))
            .collect();
        for label in labels {
            let new = free_group(&mut prefixes);
            let owned = owners.iter().filter(|(owner, _)| *owner == Some(label));
            for index in owned
                .flat_map(|(_, line)| [label, *line])
                .collect::<BTreeSet<_>>()
            {
                lines[index].1.line.replace_range(..prefix.len(), &new);
            }
        }
        // These labels have lost against a concurrent edit.
        lines.retain(|(_, line)| line_group(line).as_ref() != Some(&prefix));
    }
    lines
}

/// Says how well a label fits a line: the contact shows them together, they came with the same
/// write, or they were neighbours on their card.
fn affinity(
    entity: &Entity,
    contact: &ContactDraft,
    (line_name, line): &(String, RawProperty),
    (label_name, label): &(String, RawProperty),
) -> impl Ord + use<> {
    let labelled = reread(line, &raw_labels(std::slice::from_ref(label))).unwrap_or_default();
    let is_shown = Kind::ALL.into_iter().any(|kind| {
        labelled.elements(kind).iter().any(|new| {
            contact
                .elements(kind)
                .iter()
                .any(|element| element.content == new.content && element.label == new.label)
        })
    });
    let [line_write, label_write] = [line_name, label_name].map(|name| {
        let field = stored_field(entity, name);
        field.map(|field| (field.winner().rank, field.winner().dot))
    });
    let distance = label.order.abs_diff(line.order.saturating_add(1));
    let is_same_write = line_write == label_write;
    (is_shown, is_same_write, Reverse(distance), label_write)
}

/// Returns a prefix that is not among `used`, and adds it.
pub(super) fn free_group(used: &mut BTreeSet<String>) -> String {
    let mut names = (1..u64::MAX).map(|number| format!("item{number}"));
    names
        .find(|name| used.insert(name.clone()))
        .expect("there are more numbers than lines")
}

/// Returns the name of the line's group, in lower case.
pub(super) fn line_group(raw: &RawProperty) -> Option<String> {
    let end = raw.line.find([':', ';'])?;
    let (group, _) = raw.line[..end].split_once('.')?;
    Some(group.to_ascii_lowercase())
}
