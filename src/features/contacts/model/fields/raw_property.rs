//! Properties of imported cards that a contact has no field for, or whose field does not hold all
//! of their information. They are kept as they were written, so that an export contains them again.
//! A photo that a client set is kept in the same way ([`contact_photo`](super::photo)).

use grapevine_crdt::raw::{Entity, LwwMapView};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::{
    attributes::encode_value,
    element::{Kind, short_id},
};

const FORMAT: u8 = 1;
/// The prefix of the names of its attributes.
pub(crate) const RAW_PREFIX: &str = "vcard/";

/// The attribute of the photo. All ways to write a photo use it, so that of two concurrent photos
/// one is visible and the other is a conflict.
pub(crate) const PHOTO: &str = "vcard/photo";
pub(crate) const PHOTO_PROPERTY: &str = "PHOTO";

/// Maximum number of bytes of one raw property. A photo is one too.
pub const MAX_RAW_PROPERTY_BYTES: usize = 4 * 1_024 * 1_024;
/// Maximum number of bytes of all raw properties of one card. There is a limit because entities are
/// replicated as a whole.
pub(crate) const MAX_RAW_BYTES: usize = 5 * 1_024 * 1_024;
/// Maximum number of raw properties of one card.
pub(crate) const MAX_RAW_PROPERTIES: usize = 500;

/// A vCard property as the card had it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RawProperty {
    /// The position in the card.
    pub(crate) order: u32,
    /// The name in upper case, without its group.
    pub property: String,
    /// The version of the card. It decides how to read the line.
    pub version: String,
    /// The unfolded content line, in UTF-8.
    pub line: String,
    /// The attribute that was read from the line, if there is one. An export writes the line as
    /// long as the attribute still has that value.
    pub field: Option<String>,
}

impl RawProperty {
    /// Returns the raw properties of `entity` with the names of their attributes, in the order of
    /// the card.
    #[must_use]
    pub(crate) fn read_all(entity: &Entity) -> Vec<(String, Self)> {
        let mut raw: Vec<(String, Self)> = LwwMapView::new(entity)
            .iter()
            .filter(|(name, _)| name.starts_with(RAW_PREFIX))
            .filter_map(|(name, bytes)| Some((name.to_owned(), Self::decode(bytes)?)))
            .collect();
        raw.sort_by(|a, b| (a.1.order, &a.0).cmp(&(b.1.order, &b.0)));
        raw
    }

    /// Reads an attribute; `None` if it is not a raw property.
    pub(crate) fn from_attribute(name: &str, bytes: &[u8]) -> Option<Self> {
        name.starts_with(RAW_PREFIX).then(|| Self::decode(bytes))?
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_versioned(FORMAT, bytes).ok()
    }

    /// Returns the name and the value of its attribute. The name is derived from the line and from
    /// the number of equal lines before it, so the same card makes the same attributes on every
    /// node.
    pub(crate) fn encode(&self, repetition: u64) -> (String, Vec<u8>) {
        let id = short_id(&[RAW_PREFIX, &self.line], repetition);
        (format!("{RAW_PREFIX}{id}"), self.encoded())
    }

    /// Like [`Self::encode`], for a line that follows the lines `before` on its card. The first
    /// photo gets the name [`PHOTO`].
    pub(crate) fn encode_after(&self, before: &[Self]) -> (String, Vec<u8>) {
        let is_photo = |raw: &Self| raw.property == PHOTO_PROPERTY;
        if is_photo(self) && !before.iter().any(is_photo) {
            return (PHOTO.to_owned(), self.encoded());
        }
        self.encode(
            before
                .iter()
                .filter(|property| property.line == self.line)
                .count() as u64,
        )
    }

    /// Returns the value of its attribute.
    pub(crate) fn encoded(&self) -> Vec<u8> {
        encode_value(FORMAT, self)
    }
}

/// Returns the attribute for the line of an element whose id does not follow from its content.
pub(crate) fn line_of_element(kind: Kind, id: &str) -> String {
    format!("{RAW_PREFIX}{}{id}", kind.prefix())
}

/// Returns true if a contact can keep raw properties of these sizes, in bytes.
pub(crate) fn is_within_limits(sizes: impl Iterator<Item = usize> + Clone) -> bool {
    sizes.clone().count() <= MAX_RAW_PROPERTIES && sizes.sum::<usize>() <= MAX_RAW_BYTES
}
