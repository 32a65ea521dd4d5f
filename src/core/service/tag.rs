//! The tag of an entity, which HTTP calls an `ETag`.

use core::fmt;

use serde::{Deserialize, Serialize};

const TAG_HEX_CHARS: usize = 32;

/// The tag of what an entity shows. Two nodes that show the same have the same tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag(String);

impl Tag {
    /// The tag of the JSON `bytes`.
    #[must_use]
    pub fn from_content(bytes: &[u8]) -> Self {
        Self(blake3::hash(bytes).to_hex()[..TAG_HEX_CHARS].to_owned())
    }

    /// The tag with this text: visible ASCII without quotes.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    /// The text of the tag, without quotes.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0)
    }
}
