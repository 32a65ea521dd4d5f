//! The id of an access token.

use core::fmt;

use super::{Collection, EntityId};

/// The public name of a grant: 64 bits of the hash of its token's secret,
/// written as 16 hexadecimal digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantId(u64);

impl GrantId {
    /// Creates the id from its number.
    #[must_use]
    pub const fn from_u64(number: u64) -> Self {
        Self(number)
    }

    /// Returns the id for a secret with this hash.
    pub(crate) fn from_hash(hash: &[u8; 32]) -> Self {
        Self(u64::from_be_bytes(
            *hash.first_chunk().expect("a hash has 32 bytes"),
        ))
    }

    /// Reads an id, in lower case. Returns `None` if the text is not an id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        if text.len() != 16 || !text.bytes().all(digit) {
            return None;
        }
        u64::from_str_radix(text, 16).ok().map(Self)
    }

    /// Returns two bytes of the id. A counter distinguishes its writers by them.
    #[must_use]
    pub const fn digest(self) -> [u8; 2] {
        let [first, second, ..] = self.0.to_be_bytes();
        [first, second]
    }

    /// Returns the entity that stores the grant.
    #[must_use]
    pub fn entity_id(self) -> EntityId {
        EntityId::new(Collection::Tokens, self.to_string()).expect("a key of 16 bytes is valid")
    }
}

impl fmt::Display for GrantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for GrantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
