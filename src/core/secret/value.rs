//! One secret: 32 random bytes, and its text form.
//!
//! Some keys must survive a routine change of the secret, because leaves and offline clients depend
//! on them. They come from the *lineage* of the secret. A new secret derives its lineage from its
//! bytes. A *successor* has new bytes, and contains the lineage of its predecessor.

use core::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The prefix of the text form, so that people and secret scanners recognize it.
const PREFIX: &str = "gvsecret1_";

/// The same for an invitation.
pub(crate) const INVITATION_PREFIX: &str = "gvinvite1_";

const SECRET_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;

/// The number of characters after the prefix: 36 bytes in base64.
const ENCODED_CHARS: usize = 48;

/// The same for a successor: 68 bytes.
const SUCCESSOR_ENCODED_CHARS: usize = 91;

const CHECKSUM_CONTEXT: &str = "grapevine 2026 cluster secret checksum";
const LINEAGE_CONTEXT: &str = "grapevine 2026 cluster secret lineage";
const FINGERPRINT_CONTEXT: &str = "grapevine 2026 cluster secret fingerprint";

/// A secret that all nodes of a cluster share. Only [`Self::reveal`] shows it.
#[derive(Clone)]
pub struct Secret {
    bytes: Zeroizing<[u8; SECRET_BYTES]>,
    lineage: Zeroizing<[u8; SECRET_BYTES]>,
    is_successor: bool,
}

/// Identifies a secret without revealing it: 32 bits of a hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fingerprint(u32);

/// Why a text is not a valid secret. The error does not repeat the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The prefix is missing.
    #[error("a secret must begin with `{PREFIX}`; use a copy of the secret file of your cluster")]
    Prefix,
    /// The length is wrong, or a character is not allowed.
    #[error(
        "a secret must have {ENCODED_CHARS} characters (A-Z, a-z, 0-9, `-`, `_`) after \
         `{PREFIX}`, or {SUCCESSOR_ENCODED_CHARS} if it has replaced another one"
    )]
    Shape,
    /// The checksum is wrong.
    #[error("the checksum of the secret is wrong; check for typing errors")]
    Checksum,
    /// There is no secret.
    #[error("there is no secret; use a copy of the secret file of your cluster")]
    Missing,
    /// There are more than two secrets.
    #[error("there are more than {} secrets", super::MAX_SECRETS)]
    TooMany,
    /// The same secret occurs twice.
    #[error("the same secret occurs twice")]
    Twice,
}

impl Secret {
    /// Creates a random secret.
    #[must_use]
    pub fn random() -> Self {
        let mut bytes = Zeroizing::new([0; SECRET_BYTES]);
        rand::rng().fill(&mut *bytes);
        Self::from_bytes(*bytes)
    }

    /// Creates a random secret that keeps the hubs' key and the key of versions of this one.
    #[must_use]
    pub fn successor(&self) -> Self {
        Self::random().with_lineage(&self.lineage)
    }

    fn with_lineage(self, lineage: &[u8; SECRET_BYTES]) -> Self {
        Self {
            lineage: Zeroizing::new(*lineage),
            is_successor: true,
            ..self
        }
    }

    /// Creates a secret from its bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; SECRET_BYTES]) -> Self {
        Self {
            bytes: Zeroizing::new(bytes),
            lineage: Zeroizing::new(blake3::derive_key(LINEAGE_CONTEXT, &bytes)),
            is_successor: false,
        }
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let encoded = text.strip_prefix(PREFIX).ok_or(SecretError::Prefix)?;
        if ![ENCODED_CHARS, SUCCESSOR_ENCODED_CHARS].contains(&encoded.len()) {
            return Err(SecretError::Shape);
        }
        let decoded = URL_SAFE_NO_PAD
            .decode(encoded)
            .map_err(|_| SecretError::Shape)?;
        let decoded = Zeroizing::new(decoded);
        let (bytes, rest) = decoded
            .split_first_chunk::<SECRET_BYTES>()
            .ok_or(SecretError::Shape)?;
        let secret = Self::from_bytes(*bytes);
        let (secret, checksum) = match rest.split_first_chunk::<SECRET_BYTES>() {
            Some((lineage, checksum)) => (secret.with_lineage(lineage), checksum),
            None => (secret, rest),
        };
        if checksum != secret.checksum() {
            return Err(SecretError::Checksum);
        }
        Ok(secret)
    }

    /// Returns true if a text contains something like a secret or an invitation, so that it must
    /// not be repeated in messages.
    #[must_use]
    pub fn is_like(text: &str) -> bool {
        text.contains(PREFIX) || text.contains(INVITATION_PREFIX)
    }

    /// Returns the text form. Nothing else shows the secret.
    #[must_use]
    pub fn reveal(&self) -> Zeroizing<String> {
        let bytes = Zeroizing::new([&self.payload()[..], &self.checksum()].concat());
        let encoded = Zeroizing::new(URL_SAFE_NO_PAD.encode(&*bytes));
        Zeroizing::new(format!("{PREFIX}{}", *encoded))
    }

    /// Returns the fingerprint, for logs.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        let hash = blake3::derive_key(FINGERPRINT_CONTEXT, &*self.bytes);
        Fingerprint(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
    }

    pub(super) fn bytes(&self) -> &[u8; SECRET_BYTES] {
        &self.bytes
    }

    /// Returns the key material that a successor inherits.
    pub(super) fn lineage(&self) -> &[u8; SECRET_BYTES] {
        &self.lineage
    }

    /// Returns the bytes of the text form, without the checksum.
    fn payload(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(if self.is_successor {
            [&self.bytes[..], &self.lineage[..]].concat()
        } else {
            self.bytes.to_vec()
        })
    }

    fn checksum(&self) -> [u8; CHECKSUM_BYTES] {
        let hash = blake3::derive_key(CHECKSUM_CONTEXT, &self.payload());
        [hash[0], hash[1], hash[2], hash[3]]
    }
}

impl Fingerprint {
    /// Creates a fingerprint from its bytes, in the order of its digits.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 4]) -> Self {
        Self(u32::from_be_bytes(bytes))
    }

    /// Returns the bytes, in the order of its digits.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 4] {
        self.0.to_be_bytes()
    }
}

/// Compares in constant time.
impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        blake3::hash(&self.payload()) == blake3::hash(&other.payload())
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({})", self.fingerprint())
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The maximum number of secrets: the one to send with, and another one that is accepted while the
/// secret of the cluster is being changed.
pub(crate) const MAX_SECRETS: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    fn known() -> Secret {
        Secret::from_bytes(core::array::from_fn(|index| {
            u8::try_from(index).expect("there are 32 bytes")
        }))
    }

    /// The text form must never change: people keep secrets in files for years.
    #[test]
    fn a_secret_has_the_same_text_form_in_every_version() {
        let text = known().reveal();
        assert_eq!(
            *text,
            "gvsecret1_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh_wv5Ml"
        );
        assert_eq!(Secret::parse(&text), Ok(known()));
        assert_eq!(known().fingerprint().to_string(), "8447fcd5");
    }

    #[test]
    fn a_successor_has_new_bytes_and_the_lineage_of_the_first_secret() {
        let third = known().successor().successor();
        let text = third.reveal();
        let parsed = Secret::parse(&text).expect("the text is valid");
        assert_eq!(parsed, third);
        assert_ne!(parsed.bytes(), known().bytes());
        assert_eq!(parsed.lineage(), known().lineage());
        assert_ne!(Secret::random().lineage(), known().lineage());
        assert_eq!(Secret::parse(&text[..58]), Err(SecretError::Checksum));
    }

    #[test]
    fn a_mistyped_secret_is_refused() {
        let good = Secret::random().reveal();
        assert!(Secret::parse(&good).is_ok());
        for index in PREFIX.len()..good.len() {
            let mut changed = good.as_bytes().to_vec();
            changed[index] = if changed[index] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(changed).expect("the text is ASCII");
            assert!(Secret::parse(&changed).is_err(), "at {index}");
        }
        assert_eq!(Secret::parse("hunter2"), Err(SecretError::Prefix));
        assert_eq!(Secret::parse(&good[..57]), Err(SecretError::Shape));
        assert_eq!(
            Secret::parse(&format!("{}A", *good)),
            Err(SecretError::Shape)
        );
        let strange = format!("{}?{}", &good[..30], &good[31..]);
        assert_eq!(Secret::parse(&strange), Err(SecretError::Shape));
    }

    #[test]
    fn debug_output_does_not_show_the_secret() {
        let secret = Secret::random();
        let text = secret.reveal();
        let output = format!("{secret:?} {:?}", Secret::parse("gvsecret1_abc"));
        assert!(!output.contains(&text[PREFIX.len()..]), "{output}");
        assert!(!output.contains("abc"), "{output}");
        for window in secret.bytes().windows(4) {
            let hex = window.iter().map(|byte| format!("{byte:02x}"));
            let hex = hex.collect::<Vec<_>>().concat();
            assert!(!output.contains(&hex), "{output}");
        }
    }
}
