//! Phones, e-mail, web and postal addresses. Each is a field of its own, so that two people who
//! each add a number offline both keep theirs.
//!
//! The id of a new element is derived from its content, so the same card makes the same fields on
//! every node. The position in the list is part of the value. It is chosen so that existing
//! elements keep their positions.

use std::collections::BTreeSet;

use grapevine_util::codec;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{address_parts::AddressParts, attributes::encode_value, entries::without_provenance};
use crate::{Region, phone::parser::e164};

const FORMAT: u8 = 1;
/// The distance between the positions of neighbours, so that other elements fit between them.
const SPACING: i64 = 1 << 20;
const ID_BYTES: usize = 6;

/// The list that an element belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Phone numbers.
    Phone,
    /// E-mail addresses.
    Email,
    /// Web addresses.
    Url,
    /// Postal addresses.
    Address,
}

impl Kind {
    /// All kinds, in the order in which a contact shows their lists.
    pub(crate) const ALL: [Self; 4] = [Self::Phone, Self::Email, Self::Url, Self::Address];

    /// Splits the name of an attribute into kind and id; `None` if it is not an element.
    pub(crate) fn from_attribute(name: &str) -> Option<(Self, &str)> {
        Self::ALL
            .into_iter()
            .find_map(|kind| Some((kind, name.strip_prefix(kind.prefix())?)))
    }

    /// Returns the kind whose list is the field `name` of a contact.
    pub(crate) fn from_list(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.list() == name)
    }

    /// Returns the name of the attribute of the element `id`.
    pub(crate) fn attribute(self, id: &str) -> String {
        [self.prefix(), id].concat()
    }

    /// The prefix of the names of its attributes.
    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::Phone => "phones/",
            Self::Email => "emails/",
            Self::Url => "urls/",
            Self::Address => "addresses/",
        }
    }

    /// The field of the contact that holds the list.
    #[must_use]
    pub(crate) fn list(self) -> &'static str {
        self.prefix().trim_end_matches('/')
    }

    /// The fields of an element that hold its content.
    #[must_use]
    pub(crate) const fn fields(self) -> &'static [&'static str] {
        match self {
            Self::Phone => &["number"],
            Self::Email => &["address"],
            Self::Url => &["url"],
            Self::Address => &AddressParts::PARTS,
        }
    }

    /// Returns an element with this label and content as JSON, without its id.
    pub(crate) fn to_json(self, label: Option<&str>, content: &str) -> Map<String, Value> {
        let mut object = Map::new();
        object.insert("label".to_owned(), json!(label));
        match self {
            Self::Phone | Self::Email | Self::Url => {
                object.insert(self.fields()[0].to_owned(), json!(content));
            }
            Self::Address => {
                let parts = AddressParts::from_content(content);
                let fields = AddressParts::PARTS.into_iter().zip(parts.into_parts());
                object.extend(fields.map(|(name, part)| (name.to_owned(), json!(part))));
            }
        }
        object
    }
}

/// A phone, an e-mail, a web or a postal address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Element {
    /// It is in the name of the attribute, not in its value.
    #[serde(skip)]
    pub(crate) id: String,
    pub(crate) order: i64,
    pub(crate) label: Option<String>,
    pub(crate) content: String,
    /// The number in international form (E.164), as the node that wrote it understood it.
    pub(crate) e164: Option<String>,
}

/// A wanted element. Without an id, it gets the id of an existing element with the same content, or
/// a new one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ElementDraft {
    /// The id, if the client gave one.
    pub id: Option<String>,
    /// The label of the number or address, such as `work`.
    pub(crate) label: Option<String>,
    /// The number, the e-mail address, the web address, or the parts of the postal address as one
    /// text.
    pub(crate) content: String,
    /// The number in international form (E.164), if it is known. Otherwise the node that writes the
    /// element reads it.
    pub(crate) e164: Option<String>,
}

/// The draft that writes the element as it is.
impl From<Element> for ElementDraft {
    fn from(element: Element) -> Self {
        Self {
            id: Some(element.id),
            label: element.label,
            content: element.content,
            e164: element.e164,
        }
    }
}

impl Element {
    /// The elements among `attributes`, in order.
    pub(crate) fn from_attributes<'a>(
        attributes: impl Iterator<Item = (&'a str, &'a [u8])>,
        kind: Kind,
    ) -> Vec<Self> {
        let mut elements: Vec<_> = attributes
            .filter_map(|(name, bytes)| Self::decode(name.strip_prefix(kind.prefix())?, bytes))
            .collect();
        elements.sort_by(|a, b| (a.order, &a.id).cmp(&(b.order, &b.id)));
        elements
    }

    /// Returns the name and the value of its attribute.
    pub(crate) fn encode(&self, kind: Kind) -> (String, Vec<u8>) {
        (kind.attribute(&self.id), encode_value(FORMAT, self))
    }

    pub(crate) fn decode(id: &str, bytes: &[u8]) -> Option<Self> {
        let stored: Self = codec::decode_versioned(FORMAT, without_provenance(bytes)).ok()?;
        let id = id.to_owned();
        Some(Self { id, ..stored })
    }

    /// Makes the element `id` from `draft`. Law: a number that does not change keeps its E.164
    /// form, even if a node in another region writes it again.
    pub(crate) fn drafted(
        (id, order): (String, i64),
        draft: &ElementDraft,
        stored: &[Self],
        (kind, region): (Kind, Option<Region>),
    ) -> Self {
        let same = |element: &&Self| element.id == id && element.content == draft.content;
        let e164 = match stored.iter().find(same) {
            Some(element) => element.e164.clone(),
            None if kind == Kind::Phone && draft.e164.is_none() => e164(&draft.content, region),
            None => draft.e164.clone(),
        };
        Self {
            id,
            order,
            label: draft.label.clone(),
            content: draft.content.clone(),
            e164,
        }
    }
}

/// Gives each draft an id, a position and an E.164 form as in `region`. Law: the result shows
/// `drafts` in their order, and elements of `stored` that are wanted unchanged and in their old
/// order stay unchanged.
pub(crate) fn arrange(
    stored: &[Element],
    drafts: &[ElementDraft],
    kind: Kind,
    region: Option<Region>,
) -> Vec<Element> {
    let ids = identify(stored, drafts, kind);
    let old_order = |id: &str| Some(stored.iter().find(|element| element.id == id)?.order);
    let mut retained: Vec<Option<i64>> = Vec::with_capacity(ids.len());
    let mut highest = None;
    for id in &ids {
        let order = old_order(id).filter(|order| highest.is_none_or(|highest| *order > highest));
        highest = order.or(highest);
        retained.push(order);
    }
    let mut arranged: Vec<Element> = Vec::with_capacity(ids.len());
    for (index, (id, draft)) in ids.into_iter().zip(drafts).enumerate() {
        let before = arranged.last().map(|element: &Element| element.order);
        let after = retained[index + 1..].iter().find_map(|order| *order);
        let order = retained[index]
            .filter(|order| before.is_none_or(|before| *order > before))
            .unwrap_or_else(|| between(before, after));
        arranged.push(Element::drafted((id, order), draft, stored, (kind, region)));
    }
    arranged
}

/// Returns a position above `before`, and below `after` if there is one free.
fn between(before: Option<i64>, after: Option<i64>) -> i64 {
    match (before, after) {
        (None, None) => 0,
        (None, Some(after)) => after.saturating_sub(SPACING),
        (Some(before), None) => before.saturating_add(SPACING),
        (Some(before), Some(after)) => before.midpoint(after).max(before.saturating_add(1)),
    }
}

/// Chooses the id of each draft: the given id, else that of an equal element, else that of an
/// element with equal content, else a new id.
fn identify(stored: &[Element], drafts: &[ElementDraft], kind: Kind) -> Vec<String> {
    let mut ids: Vec<Option<String>> = drafts.iter().map(|draft| draft.id.clone()).collect();
    let mut taken: BTreeSet<String> = ids.iter().flatten().cloned().collect();
    for same_label in [true, false] {
        for (draft, id) in drafts.iter().zip(&mut ids).filter(|(_, id)| id.is_none()) {
            let like = stored.iter().find(|element| {
                element.content == draft.content
                    && (!same_label || element.label == draft.label)
                    && !taken.contains(&element.id)
            });
            if let Some(element) = like {
                taken.insert(element.id.clone());
                *id = Some(element.id.clone());
            }
        }
    }
    taken.extend(stored.iter().map(|element| element.id.clone()));
    ids.into_iter()
        .zip(drafts)
        .map(|(id, draft)| id.unwrap_or_else(|| new_id(kind, &draft.content, &mut taken)))
        .collect()
}

fn new_id(kind: Kind, content: &str, taken: &mut BTreeSet<String>) -> String {
    (0..u64::MAX)
        .map(|attempt| short_id(&[kind.prefix(), content], attempt))
        .find(|id| taken.insert(id.clone()))
        .expect("there are more attempts than used ids")
}

/// Returns true if `id` is the id that an element got when it was added with `content`. Only the
/// first two elements with equal content are recognized.
pub(crate) fn began_as(id: &str, kind: Kind, content: &str) -> bool {
    (0..2).any(|attempt| short_id(&[kind.prefix(), content], attempt) == id)
}

/// Derives a short id from `parts` and `attempt`.
pub(crate) fn short_id(parts: &[&str], attempt: u64) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part.as_bytes());
        hasher.update(&[0]);
    }
    hasher.update(&attempt.to_be_bytes());
    let hex = hasher.finalize().to_hex();
    hex[..2 * ID_BYTES].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(id: Option<&str>, content: &str) -> ElementDraft {
        ElementDraft {
            id: id.map(str::to_owned),
            content: content.to_owned(),
            ..ElementDraft::default()
        }
    }

    fn contents(elements: &[Element]) -> Vec<&str> {
        let mut sorted: Vec<_> = elements.iter().collect();
        sorted.sort_by(|a, b| (a.order, &a.id).cmp(&(b.order, &b.id)));
        sorted
            .into_iter()
            .map(|element| element.content.as_str())
            .collect()
    }

    #[test]
    fn an_element_inserted_in_front_does_not_change_the_others() {
        let first = arrange(
            &[],
            &[draft(None, "1"), draft(None, "2")],
            Kind::Phone,
            None,
        );
        let target = [draft(None, "0"), draft(None, "1"), draft(None, "2")];
        let second = arrange(&first, &target, Kind::Phone, None);
        assert_eq!(second[1..], first[..]);
        assert_eq!(contents(&second), ["0", "1", "2"]);
    }

    #[test]
    fn a_reversed_list_is_shown_reversed() {
        let first = arrange(
            &[],
            &["1", "2", "3"].map(|c| draft(None, c)),
            Kind::Phone,
            None,
        );
        let second = arrange(
            &first,
            &["3", "2", "1"].map(|c| draft(None, c)),
            Kind::Phone,
            None,
        );
        assert_eq!(contents(&second), ["3", "2", "1"]);
    }

    #[test]
    fn the_same_number_twice_gets_two_ids() {
        let arranged = arrange(
            &[],
            &[draft(None, "1"), draft(None, "1")],
            Kind::Phone,
            None,
        );
        assert_ne!(arranged[0].id, arranged[1].id);
    }

    #[test]
    fn a_new_element_does_not_take_the_id_of_a_different_element() {
        let first = arrange(&[], &[draft(None, "1")], Kind::Phone, None);
        let edited = arrange(&first, &[draft(Some(&first[0].id), "2")], Kind::Phone, None);
        let both = arrange(
            &edited,
            &[draft(None, "2"), draft(None, "1")],
            Kind::Phone,
            None,
        );
        assert_eq!(both[0].id, first[0].id);
        assert_ne!(both[1].id, first[0].id);
    }

    #[test]
    fn elements_stay_in_order_when_no_position_is_free() {
        let stored = [("a", 5), ("b", 6)].map(|(id, order)| Element {
            id: id.to_owned(),
            order,
            label: None,
            content: id.to_owned(),
            e164: None,
        });
        let target = [
            draft(Some("a"), "a"),
            draft(None, "x"),
            draft(Some("b"), "b"),
        ];
        assert_eq!(
            contents(&arrange(&stored, &target, Kind::Email, None)),
            ["a", "x", "b"]
        );
    }

    fn region(code: &str) -> Region {
        Region::from_name(code).expect("the region exists")
    }

    #[test]
    fn an_unchanged_number_keeps_its_e164_form_in_another_region() {
        let target = [draft(None, "01 23 45 67 89")];
        let first = arrange(&[], &target, Kind::Phone, Some(region("FR")));
        assert_eq!(first[0].e164.as_deref(), Some("+33123456789"));
        for region in [None, Some(region("FR")), Some(region("US"))] {
            assert_eq!(arrange(&first, &target, Kind::Phone, region), first);
        }
        let id = first[0].id.as_str();
        let edited = [draft(Some(id), "020 7946 0000")];
        let second = arrange(&first, &edited, Kind::Phone, Some(region("GB")));
        assert_eq!(second[0].e164.as_deref(), Some("+442079460000"));
        let unread = arrange(&second, &[draft(Some(id), "020")], Kind::Phone, None);
        assert_eq!(unread[0].e164, None);
        let later = arrange(
            &unread,
            &[draft(Some(id), "020")],
            Kind::Phone,
            Some(region("GB")),
        );
        assert_eq!(later, unread);
    }

    #[test]
    fn the_encoding_of_an_element_does_not_change() {
        let element = |e164: Option<&str>| Element {
            id: "a".to_owned(),
            order: 1,
            label: None,
            content: "02".to_owned(),
            e164: e164.map(str::to_owned),
        };
        let (name, bytes) = element(None).encode(Kind::Phone);
        assert_eq!(
            (name.as_str(), &bytes[..]),
            ("phones/a", &b"\x01\x02\0\x0202\0"[..])
        );
        let (_, read) = element(Some("+1")).encode(Kind::Phone);
        assert_eq!(read, b"\x01\x02\0\x0202\x01\x02+1");
        for (bytes, expected) in [(bytes, element(None)), (read, element(Some("+1")))] {
            assert_eq!(Element::decode("a", &bytes), Some(expected));
            assert_eq!(Element::decode("a", &bytes[..bytes.len() - 1]), None);
        }
        assert_eq!(Element::decode("a", b"\x03\x02\0\x0202\0"), None);
    }

    #[test]
    fn an_email_address_is_not_read_as_a_phone_number() {
        let arranged = arrange(
            &[],
            &[draft(None, "+33123456789")],
            Kind::Email,
            Some(region("FR")),
        );
        assert_eq!(arranged[0].e164, None);
    }
}
