//! The photo of a contact. It is stored only as a `PHOTO` among the vCard properties that are kept
//! for export ([`RawProperty`]). A photo from a card stays as it was written.
//!
//! A photo that a client sets is kept as a line of vCard 4.0 under one name (`vcard/photo`). The
//! line depends only on the photo. So if two clients set a photo at the same time, one is shown and
//! the other is a conflict, as with any field. Setting or deleting a photo removes all photos that
//! the writer saw.
//!
//! The first photo of a card has that name too. A card may have further photos, and the first one
//! that can be read is visible. Law: all nodes that hold the same cells show the same photo.
//!
//! The server never fetches a photo. If a photo is on the web, the contact shows its URI, which
//! must be http or https.

pub(crate) mod image_type;
pub(crate) mod parser;
pub(crate) mod view;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use grapevine_crdt::raw::{Entity, FieldCell};
use serde::{Deserialize, Serialize};

use super::{
    attributes::Attributes,
    entries::visible,
    photo::{
        image_type::image_type,
        view::{FIELD, PHOTO, PROPERTY, photos},
    },
    raw_property::{
        MAX_RAW_BYTES, MAX_RAW_PROPERTIES, MAX_RAW_PROPERTY_BYTES, RawProperty, is_within_limits,
    },
    rules::InvalidField,
};
use crate::{
    editing::edits::{WriteStamp, diff},
    vcard::version::CardVersion,
};

pub use grapevine_api::Photo;
pub use view::{PhotoContent, content, has_photo};

/// Maximum number of bytes of a line apart from the image data.
const MAX_HEAD_BYTES: usize = 256;
/// Maximum number of bytes of a photo that a client sets. As base64, it must fit into a raw
/// property.
pub const MAX_PHOTO_BYTES: usize = (MAX_RAW_PROPERTY_BYTES - MAX_HEAD_BYTES) / 4 * 3;

/// A valid photo that a client wants to set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewPhoto(RawProperty);

/// The reason why a photo is refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPhoto {
    /// The media type is not that of an image.
    #[error("a photo needs the media type of an image, such as `Content-Type: image/png`")]
    MediaType,
    /// The photo is empty.
    #[error("the photo is empty: send the bytes of an image")]
    Empty,
    /// The photo is too large.
    #[error("the photo is too large: it may have at most {MAX_PHOTO_BYTES} bytes")]
    TooLarge,
}

impl NewPhoto {
    /// Checks the media type and the size of an image. It does not check that `bytes` are an image.
    pub fn new(media_type: &str, bytes: &[u8]) -> Result<Self, InvalidPhoto> {
        let media_type = image_type(media_type).ok_or(InvalidPhoto::MediaType)?;
        if bytes.is_empty() {
            return Err(InvalidPhoto::Empty);
        }
        if bytes.len() > MAX_PHOTO_BYTES {
            return Err(InvalidPhoto::TooLarge);
        }
        let data = BASE64_STANDARD.encode(bytes);
        Ok(Self(RawProperty {
            // First in the card, because programs that read an export take the first of several
            // photos.
            order: 0,
            property: PROPERTY.to_owned(),
            version: CardVersion::V4.name().to_owned(),
            line: format!("{PROPERTY}:data:{media_type};base64,{data}"),
            field: None,
        }))
    }
}

/// Returns the cells of the write `stamp` that replaces all photos of the contact with `photo`;
/// none if that changes nothing.
pub fn set(
    entity: &Entity,
    photo: &NewPhoto,
    stamp: WriteStamp<'_>,
) -> Result<Vec<FieldCell>, InvalidField> {
    let mut target = without(entity);
    let others = RawProperty::read_all(entity);
    let others = others.iter().filter(|(name, _)| target.contains_key(name));
    let all = others.map(|(_, raw)| raw).chain([&photo.0]);
    if !is_within_limits(all.map(|raw| raw.line.len())) {
        let detail = format!(
            "does not fit: with the properties of the imported card, there are more than {MAX_RAW_PROPERTIES} properties or \
             {MAX_RAW_BYTES} bytes"
        );
        return Err(InvalidField::new(FIELD, detail));
    }
    target.insert(PHOTO.to_owned(), photo.0.encoded());
    Ok(diff(entity, target, stamp).0)
}

/// Returns the cells of the write `stamp` that deletes all photos of the contact; `None` if it has
/// none.
#[must_use]
pub fn remove(entity: &Entity, stamp: WriteStamp<'_>) -> Option<Vec<FieldCell>> {
    has_photo(entity).then(|| diff(entity, without(entity), stamp).0)
}

/// Returns all shown attributes except photos.
fn without(entity: &Entity) -> Attributes {
    let mut all = visible(entity);
    for name in photos(entity) {
        all.remove(&name);
    }
    all
}

#[cfg(test)]
mod tests;
