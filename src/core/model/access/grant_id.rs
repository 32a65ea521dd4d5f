//! The id of an access token.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{Collection, EntityId};

/// The public name of a grant, written in hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GrantId {
    /// 128 bits of a hash of the secret, the name, the role, the limit and the expiry. So nobody
    /// can make a token with the same id and other rights.
    Token(u128),
    /// A user with a JWT: 128 bits of a hash of the issuer and the subject. All tokens of that user
    /// have this id. No grant is stored under it.
    User(u128),
}

impl Default for GrantId {
    fn default() -> Self {
        Self::Token(0)
    }
}

impl GrantId {
    /// Returns the id of the user `subject` of `issuer`.
    #[must_use]
    pub fn user(issuer: &str, subject: &str) -> Self {
        let key = blake3::hash(issuer.as_bytes());
        Self::User(crate::shorten(&blake3::keyed_hash(
            key.as_bytes(),
            subject.as_bytes(),
        )))
    }

    /// Reads the id of an access token, in lower case. Returns `None` if the text is not an id.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        if text.len() != 32 || !text.bytes().all(digit) {
            return None;
        }
        u128::from_str_radix(text, 16).ok().map(Self::Token)
    }

    /// Returns two bytes of the id.
    #[must_use]
    pub fn digest(self) -> [u8; 2] {
        let (Self::Token(number) | Self::User(number)) = self;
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
            Self::Token(number) => write!(f, "{number:032x}"),
            Self::User(number) => write!(f, "user-{number:032x}"),
        }
    }
}

impl fmt::Debug for GrantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
