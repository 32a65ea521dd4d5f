//! One secret: 32 random bytes, and its text form.

use core::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use rand::RngExt as _;
use zeroize::Zeroizing;

/// The prefix of the text form, so that people and secret scanners recognize it.
const PREFIX: &str = "gvsecret1_";

const SECRET_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;

/// The number of characters after the prefix: 36 bytes in base64.
const ENCODED_CHARS: usize = 48;

const CHECKSUM_CONTEXT: &str = "grapevine 2026 cluster secret checksum";
const FINGERPRINT_CONTEXT: &str = "grapevine 2026 cluster secret fingerprint";

/// A secret that all nodes of a cluster share. Only [`Self::reveal`] shows it.
#[derive(Clone)]
pub struct Secret(Zeroizing<[u8; SECRET_BYTES]>);

/// Identifies a secret without revealing it: 32 bits of a hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(u32);

/// Why a text is not a valid secret. The error does not repeat the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The prefix is missing.
    #[error("a secret must begin with `{PREFIX}`; create one with `grapevine secret new`")]
    Prefix,
    /// The length is wrong, or a character is not allowed.
    #[error(
        "a secret must have {ENCODED_CHARS} characters (A-Z, a-z, 0-9, `-`, `_`) after `{PREFIX}`"
    )]
    Shape,
    /// The checksum is wrong.
    #[error("the checksum of the secret is wrong; check for typing errors")]
    Checksum,
    /// There is no secret.
    #[error("there is no secret; create one with `grapevine secret new`")]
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
        Self(bytes)
    }

    /// Creates a secret from its bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; SECRET_BYTES]) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Parses the text form.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let encoded = text.strip_prefix(PREFIX).ok_or(SecretError::Prefix)?;
        if encoded.len() != ENCODED_CHARS {
            return Err(SecretError::Shape);
        }
        let decoded = URL_SAFE_NO_PAD
            .decode(encoded)
            .map_err(|_| SecretError::Shape)?;
        let decoded = Zeroizing::new(decoded);
        let (bytes, checksum) = decoded
            .split_first_chunk::<SECRET_BYTES>()
            .ok_or(SecretError::Shape)?;
        let secret = Self::from_bytes(*bytes);
        if checksum != secret.checksum() {
            return Err(SecretError::Checksum);
        }
        Ok(secret)
    }

    /// Returns true if a text contains something like a secret, so that it must not be repeated in
    /// messages.
    #[must_use]
    pub fn is_like(text: &str) -> bool {
        text.contains(PREFIX)
    }

    /// Returns the text form. Nothing else shows the secret.
    #[must_use]
    pub fn reveal(&self) -> Zeroizing<String> {
        let bytes = Zeroizing::new([&self.0[..], &self.checksum()].concat());
        let encoded = Zeroizing::new(URL_SAFE_NO_PAD.encode(&*bytes));
        Zeroizing::new(format!("{PREFIX}{}", *encoded))
    }

    /// Returns the fingerprint, for logs.
    #[must_use]
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let hash = blake3::derive_key(FINGERPRINT_CONTEXT, &*self.0);
        Fingerprint(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]))
    }

    pub(super) fn bytes(&self) -> &[u8; SECRET_BYTES] {
        &self.0
    }

    fn checksum(&self) -> [u8; CHECKSUM_BYTES] {
        let hash = blake3::derive_key(CHECKSUM_CONTEXT, &*self.0);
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
        blake3::Hash::from_bytes(*self.0) == blake3::Hash::from_bytes(*other.0)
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
