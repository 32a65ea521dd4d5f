//! The photo of a contact, as its bytes.

use bytes::Bytes;

/// The content of a photo.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PhotoBytes {
    /// The media type.
    pub media_type: String,
    /// The bytes of the image.
    pub bytes: Bytes,
}
