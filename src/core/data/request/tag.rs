//! The tag of an entity, which HTTP calls an `ETag`.

use core::fmt;
use std::fmt::Debug;

use grapevine_crdt::raw::Dot;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The length of the longest tag of a dot.
const MAX_DOT_CHARS: usize = 53;

/// The tag of what an entity shows. Two nodes that show the same have the same tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag(String);

impl Tag {
    /// The tag of the JSON `bytes`.
    #[must_use]
    pub fn from_content(bytes: &[u8]) -> Self {
        let hash = blake3::hash(bytes);
        let half = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self(hex(*half))
    }

    /// The tag of the value that the write `dot` stored.
    pub(crate) fn from_dot(dot: Dot) -> Self {
        Self(hex(*dot.replica.as_bytes()) + "-" + itoa::Buffer::new().format(dot.seq.get()))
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

/// Returns 32 hexadecimal digits, with capacity for the rest of a tag.
fn hex(bytes: [u8; 16]) -> String {
    let digits = Uuid::from_bytes(bytes).simple();
    String::with_capacity(MAX_DOT_CHARS) + digits.encode_lower(&mut Uuid::encode_buffer())
}
