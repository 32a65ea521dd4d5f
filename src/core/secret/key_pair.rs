//! X25519 keys (RFC 7748). All hubs share one pair, and each leaf has its own.
//!
//! A pair can also sign, because it is the X25519 form of an Ed25519 pair (RFC 8032), as in
//! libsodium. See Thormarker, "On using the same key pair for Ed25519 and an X25519 based KEM".

use core::fmt;
use std::{
    fs, io,
    path::Path,
    sync::{Arc, OnceLock},
};

use curve25519_dalek::{MontgomeryPoint, edwards::CompressedEdwardsY};
use ring::{
    digest::{SHA512, digest},
    signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey},
};
use serde::{Deserialize, Serialize};

use crate::{Key, encoding};

/// The file in the data directory with the key that a node uses to join.
pub const KEY_FILE: &str = "join.key";

const PREFIX: &str = "gvkey1_";

/// The public half of a [`KeyPair`]. Its text form has 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PublicKey([u8; 32]);

/// A private key and its public key. `Debug` does not show the private key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyPair {
    /// The private key of Ed25519.
    seed: Key,
    private: Key,
    /// Computed at the first use, because most users of a cluster secret never need it.
    #[serde(skip)]
    public: Arc<OnceLock<PublicKey>>,
}

impl PublicKey {
    /// Checks the key of another node. Returns `None` unless a private key can have this public
    /// key. Anybody can complete a handshake for a point of low order, and other spellings of a
    /// point would give one private key several identities.
    #[must_use]
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        let bytes: [u8; 32] = bytes.try_into().ok()?;
        let point = MontgomeryPoint(bytes).to_edwards(0)?;
        let is_canonical = point.to_montgomery().to_bytes() == bytes;
        (is_canonical && point.is_torsion_free()).then_some(Self(bytes))
    }

    /// Parses the text form of a key that was checked before it was stored.
    #[must_use]
    pub fn from_hex(text: &str) -> Option<Self> {
        Some(Self(blake3::Hash::from_hex(text).ok()?.into()))
    }

    /// Returns true if `signature` is the result of [`KeyPair::sign`] for this key and `message`.
    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let Some((signer, signature)) = signature.split_first_chunk::<32>() else {
            return false;
        };
        let point = CompressedEdwardsY(*signer).decompress();
        point.is_some_and(|point| point.to_montgomery().to_bytes() == self.0)
            && UnparsedPublicKey::new(&ED25519, signer)
                .verify(message, signature)
                .is_ok()
    }

    /// Returns the u-coordinate, little-endian.
    #[must_use]
    pub const fn bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl KeyPair {
    /// Creates a random pair.
    #[must_use]
    pub fn random() -> Self {
        Self::from_private(Key::random())
    }

    /// Creates the pair of a private Ed25519 key. Any 32 bytes are valid.
    #[must_use]
    pub fn from_private(seed: Key) -> Self {
        let hash = digest(&SHA512, seed.bytes());
        Self {
            seed,
            private: Key::from_bytes(core::array::from_fn(|index| hash.as_ref()[index])),
            public: Arc::default(),
        }
    }

    /// Reads the pair in a data directory. Returns `None` if it has none.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        encoding::read(PREFIX, &directory.join(KEY_FILE))
    }

    /// Stores the pair in a data directory. A node does this before it joins, so that a retry after
    /// a crash is no second use of its invitation.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        encoding::write(PREFIX, &directory.join(KEY_FILE), self)
    }

    /// Removes the pair from a data directory, if it has one.
    pub fn remove(directory: &Path) -> io::Result<()> {
        match fs::remove_file(directory.join(KEY_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Returns the Ed25519 form of the public key, followed by its signature of `message`.
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        let pair = Ed25519KeyPair::from_seed_unchecked(self.seed.bytes());
        let pair = pair.expect("any 32 bytes are a valid seed");
        [pair.public_key().as_ref(), pair.sign(message).as_ref()].concat()
    }

    /// Returns the private X25519 key.
    #[must_use]
    pub const fn private(&self) -> &Key {
        &self.private
    }

    /// Returns the half by which other nodes know the owner.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        *self.public.get_or_init(|| {
            PublicKey(MontgomeryPoint::mul_base_clamped(*self.private.bytes()).to_bytes())
        })
    }
}

impl PartialEq for KeyPair {
    fn eq(&self, other: &Self) -> bool {
        self.private == other.private
    }
}

impl Eq for KeyPair {}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&blake3::Hash::from_bytes(self.0), f)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use curve25519_dalek::constants::EIGHT_TORSION;

    use super::*;

    #[test]
    fn low_order_points_and_other_spellings_of_a_key_are_refused() {
        let key = KeyPair::random().public();
        assert_eq!(PublicKey::from_slice(key.bytes()), Some(key));
        let point = MontgomeryPoint(key.0).to_edwards(0).expect("a point");
        for low_order in &EIGHT_TORSION[1..] {
            for invalid in [*low_order, point + low_order] {
                let bytes = invalid.to_montgomery().to_bytes();
                assert_eq!(PublicKey::from_slice(&bytes), None);
            }
        }
        let mut with_high_bit = key.0;
        with_high_bit[31] |= 0x80;
        assert_eq!(PublicKey::from_slice(&with_high_bit), None);
    }

    #[test]
    fn a_stored_pair_stays_the_same_until_it_is_removed() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let read = || KeyPair::read(directory.path()).expect("it can be read");
        let first = KeyPair::random();
        first.write(directory.path()).expect("it can be written");
        assert_eq!(read(), Some(first));
        KeyPair::remove(directory.path()).expect("it can be removed");
        assert_eq!(read(), None);
    }
}
