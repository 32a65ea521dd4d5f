//! The id of an access token.

use core::fmt;

use super::{Collection, EntityId};

/// The public name of a grant, written in hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrantId {
    /// An id of version 0.2.0: 64 bits of the hash of the token's secret.
    Legacy(u64),
    /// 128 bits of a hash of the secret, the name, the role, the limit and the expiry. So nobody
    /// can make a token with the same id and other rights.
    Full(u128),
}

impl Default for GrantId {
    fn default() -> Self {
        Self::Full(0)
    }
}

impl GrantId {
    /// Reads an id, in lower case. Returns `None` if the text is not an id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        match text.len() {
            _ if !text.bytes().all(digit) => None,
            16 => u64::from_str_radix(text, 16).ok().map(Self::Legacy),
            32 => u128::from_str_radix(text, 16).ok().map(Self::Full),
            _ => None,
        }
    }

    /// Returns two bytes of the id.
    #[must_use]
    pub fn digest(self) -> [u8; 2] {
        let number = match self {
            Self::Legacy(number) => u128::from(number) << u64::BITS,
            Self::Full(number) => number,
        };
        let [first, second, ..] = number.to_be_bytes();
        [first, second]
    }

    /// Returns the entity that stores the grant.
    #[must_use]
    pub fn entity_id(self) -> EntityId {
        EntityId::new(Collection::Tokens, self.to_string()).expect("the key is short")
    }
}

impl fmt::Display for GrantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Legacy(number) => write!(f, "{number:016x}"),
            Self::Full(number) => write!(f, "{number:032x}"),
        }
    }
}

impl fmt::Debug for GrantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
