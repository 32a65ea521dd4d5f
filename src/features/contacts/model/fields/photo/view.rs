//! Finds the visible photo of a contact. This module must not know how contacts are edited.

use grapevine_api::Photo;
use grapevine_crdt::raw::Entity;
use serde_json::{Value, json};

use super::parser::{BROKEN, PhotoSource, decode};
use crate::fields::raw_property::RawProperty;
pub(crate) use crate::fields::raw_property::{PHOTO, PHOTO_PROPERTY as PROPERTY};

/// The name of the field, as it is shown and as errors name it.
pub(crate) const FIELD: &str = "photo";

/// The photo of a contact, for a download.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PhotoContent {
    /// The server has the photo.
    Inline {
        /// The format of the image, such as `image/jpeg`.
        media_type: String,
        /// The image file itself, already decoded from the base64 in the card.
        bytes: Vec<u8>,
    },
    /// The photo is on the web, at this http or https URI.
    Elsewhere(String),
    /// The photo came from an imported card, and cannot be read. The text is the reason.
    Unreadable(String),
}

/// Returns the photo of the contact `id`. `raw` is the result of [`RawProperty::read_all`].
pub(crate) fn visible_photo(id: &str, raw: &[(String, RawProperty)]) -> Option<Photo> {
    Some(match visible(raw)? {
        PhotoSource::Inline {
            media_type, bytes, ..
        } => Photo::Stored {
            media_type,
            bytes,
            href: format!("/v1/contacts/{id}/photo"),
        },
        PhotoSource::Elsewhere(uri) => Photo::Elsewhere { uri },
        PhotoSource::Unreadable(problem) => Photo::Unreadable {
            problem: problem.to_owned(),
        },
    })
}

/// Returns the photo of the contact that `entity` shows.
#[must_use]
pub fn content(entity: &Entity) -> Option<PhotoContent> {
    Some(match visible(&RawProperty::read_all(entity))? {
        PhotoSource::Inline {
            media_type, base64, ..
        } => match decode(&base64) {
            Some(bytes) => PhotoContent::Inline { media_type, bytes },
            None => PhotoContent::Unreadable(BROKEN.to_owned()),
        },
        PhotoSource::Elsewhere(uri) => PhotoContent::Elsewhere(uri),
        PhotoSource::Unreadable(problem) => PhotoContent::Unreadable(problem.to_owned()),
    })
}

/// Whether the contact that `entity` shows has a photo, even if it cannot be read.
#[must_use]
pub fn has_photo(entity: &Entity) -> bool {
    photos(entity).next().is_some()
}

/// Returns the names of the attributes that are photos.
pub(crate) fn photos(entity: &Entity) -> impl Iterator<Item = String> {
    let raw = RawProperty::read_all(entity).into_iter();
    raw.filter(|(_, raw)| is_photo(raw)).map(|(name, _)| name)
}

pub(crate) fn is_photo(raw: &RawProperty) -> bool {
    raw.property == PROPERTY
}

/// The value of a photo in a conflict. It includes the image, because the user must see it to
/// choose.
pub(crate) fn value(raw: &RawProperty) -> Value {
    match PhotoSource::parse(raw) {
        PhotoSource::Inline {
            media_type,
            base64,
            bytes,
        } => {
            let uri = format!("data:{media_type};base64,{base64}");
            json!({"media_type": media_type, "bytes": bytes, "uri": uri})
        }
        PhotoSource::Elsewhere(_) | PhotoSource::Unreadable(_) => Value::String(raw.line.clone()),
    }
}

/// Removes the image from the result of [`value`].
pub(crate) fn brief(mut value: Value) -> Value {
    if let Some(members) = value.as_object_mut() {
        members.remove("uri");
    }
    value
}

/// Returns the photo to show.
fn visible(raw: &[(String, RawProperty)]) -> Option<PhotoSource<'_>> {
    let (set, imported): (Vec<_>, Vec<_>) = raw
        .iter()
        .filter(|(_, raw)| is_photo(raw))
        .partition(|(name, _)| name == PHOTO);
    let mut first = None;
    for (_, raw) in set.into_iter().chain(imported) {
        match PhotoSource::parse(raw) {
            PhotoSource::Unreadable(problem) => first = first.or(Some(problem)),
            readable @ (PhotoSource::Inline { .. } | PhotoSource::Elsewhere(_)) => {
                return Some(readable);
            }
        }
    }
    first.map(PhotoSource::Unreadable)
}
