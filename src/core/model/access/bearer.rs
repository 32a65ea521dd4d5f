//! An access token as its holder sees it: `gvt1.<id>.<secret>`, with the id of its grant and 256
//! random bits.
//!
//! The text is a `b64token` (RFC 6750, section 2.1). Scanners for leaked secrets can find it by its
//! prefix.
//!
//! Invariant: only the hash of the secret is stored. The secret has 256 bits of entropy, so nobody
//! can guess it, and a slow or salted hash, as for passwords, would add no protection.

use core::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use crate::GrantId;

/// The number of random bytes of a secret.
pub const SECRET_BYTES: usize = 32;

const PREFIX: &str = "gvt1.";
/// The length of a secret in base64, in characters.
const SECRET_CHARS: usize = 43;
/// Not a secret. It separates these hashes from other uses of BLAKE3.
const KEY: &[u8; 32] = b"grapevine 2026 bearer token hash";

/// An access token. Its debug form shows only the id, so that logs do not contain the secret.
#[derive(Clone)]
pub struct Bearer {
    id: GrantId,
    secret: [u8; SECRET_BYTES],
}

impl Bearer {
    /// Creates the token of the grant `id` with this secret.
    #[must_use]
    pub const fn new(id: GrantId, secret: [u8; SECRET_BYTES]) -> Self {
        Self { id, secret }
    }

    /// Reads a token from its text. Returns `None` if the text is not a token.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (id, secret) = text.strip_prefix(PREFIX)?.split_once('.')?;
        let id = GrantId::parse(id)?;
        if secret.len() != SECRET_CHARS {
            return None;
        }
        let mut bytes = [0; SECRET_BYTES];
        let length = URL_SAFE_NO_PAD.decode_slice(secret, &mut bytes).ok()?;
        (length == SECRET_BYTES).then_some(Self { id, secret: bytes })
    }

    /// Returns true if a text contains something like a token, so that it must not be repeated in
    /// messages.
    #[must_use]
    pub fn is_like(text: &str) -> bool {
        text.contains(PREFIX)
    }

    /// Returns the id of the token's grant.
    #[must_use]
    pub const fn id(&self) -> GrantId {
        self.id
    }

    /// Returns the hash of the secret, which is all that is stored of it.
    #[must_use]
    pub(crate) fn hash(&self) -> [u8; 32] {
        *blake3::keyed_hash(KEY, &self.secret).as_bytes()
    }

    /// Returns the text that the holder sends. The text contains the secret.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!(
            "{PREFIX}{}.{}",
            self.id,
            URL_SAFE_NO_PAD.encode(self.secret)
        )
    }
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bearer")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_format_of_a_token_does_not_change() {
        let bearer = Bearer::new(GrantId::Token(0x0123_4567_89ab_cdef), [7; 32]);
        let text =
            "gvt1.00000000000000000123456789abcdef.BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc";
        assert_eq!(bearer.to_text(), text);
        let read = Bearer::parse(text).expect("the text was made from a token");
        assert_eq!((read.id(), read.secret), (bearer.id(), [7; 32]));
    }

    #[test]
    fn malformed_tokens_are_refused() {
        let good = Bearer::new(GrantId::Token(1), [7; 32]).to_text();
        let long = format!("{good}A");
        // The last character has spare bits. Only one spelling of them is accepted.
        let spelled = format!("{}d", &good[..good.len() - 1]);
        for bad in [
            "",
            "gvt1.",
            "gvt1.1.2",
            &good[1..],
            &good[..good.len() - 1],
            &long,
            &spelled,
            &good.to_uppercase(),
            "gvt1.00000000000000000123456789ABCDEF.BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc",
            "gvt1.00000000000000000123456789abcdef.BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBw=",
        ] {
            assert!(Bearer::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn the_debug_form_of_a_token_hides_the_secret() {
        let bearer = Bearer::new(GrantId::Token(1), [7; 32]);
        let output = format!("{bearer:?}");
        assert!(output.contains("0000000000000001"), "{output}");
        assert!(!output.contains("Bwc") && !output.contains('7'), "{output}");
    }
}
