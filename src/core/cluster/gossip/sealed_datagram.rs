//! The encoding of a sealed datagram.
//!
//! | bytes | |
//! |---|---|
//! | 1 | the version, 2 |
//! | 16 | the process id of the sender: random, drawn when the process starts |
//! | 8 | the number of the datagram in that process, big-endian |
//! | … | encrypted with XChaCha20-Poly1305; the 24 bytes before are the nonce, the version is authenticated too |
//!
//! The encrypted part holds the kind (1 byte), the proof (16), the offer (16), the address to which
//! the datagram is sent (18: an IPv6 address, or an IPv4-mapped one, and a port, big-endian), and,
//! if the kind is a message, the datagram as it would be sent without a secret. The
//! [`sealer`](super::sealer) explains proof and offer.
//!
//! A nonce repeats only if two processes draw the same 128 random bits.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use grapevine_secret::SecretKeys;

/// The number of bytes that sealing adds to a datagram.
pub(crate) const SEALED_EXTRA_BYTES: usize = 1 + NONCE_BYTES + HEADER_BYTES + TAG_BYTES;

pub(crate) const VERSION: u8 = 2;

const PROCESS_ID_BYTES: usize = 16;
const NONCE_BYTES: usize = PROCESS_ID_BYTES + 8;
const TAG_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 18;
const HEADER_BYTES: usize = 1 + 16 + 16 + ADDRESS_BYTES;

/// The random id of a process, which is a part of the nonce of each datagram that it seals.
pub(crate) type ProcessId = [u8; PROCESS_ID_BYTES];

/// Proves that the sender receives messages at its address.
pub(crate) type AddressToken = [u8; 16];

/// Identifies a datagram among all that were sealed with the same key. It is also the nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatagramId {
    pub(crate) process: ProcessId,
    pub(crate) number: u64,
}

/// The kind of a sealed datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A gossip message.
    Message = 0,
    /// A request for a token.
    Greeting = 1,
    /// A reply with a token, for a datagram without a valid proof.
    Reply = 2,
}

/// The decrypted content of a datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SealedDatagram {
    pub(crate) kind: Kind,
    /// In a message, the token that the receiver gave out for the sender's address. In a reply, the
    /// first 8 bytes of the process id, and the number, of the datagram that is answered.
    pub(crate) proof: AddressToken,
    /// The token with which the receiver can prove its own address later.
    pub(crate) offer: AddressToken,
    /// The address to which it is sent. In a reply, the address to which the answered datagram was
    /// sent.
    pub(crate) sent_to: SocketAddr,
    /// The gossip message; empty in other kinds.
    pub(crate) body: Vec<u8>,
}

/// A datagram was refused. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SealError {
    /// It is not sealed, but this node has a cluster secret.
    #[error("it is not sealed, but this node has a cluster secret")]
    Unsealed,
    /// It is sealed, but this node has no cluster secret.
    #[error("it is sealed, but this node has no cluster secret")]
    Sealed,
    /// It is too short for a sealed datagram.
    #[error("it is too short for a sealed datagram")]
    Short,
    /// No key of this node decrypts it.
    #[error("it is sealed with another cluster secret, or for another cluster")]
    Stranger,
    /// It was decrypted, but its content is invalid.
    #[error("its decrypted content is invalid")]
    Garbage,
    /// It was received before, or is older than the replay window.
    #[error("it was received before")]
    Repeated,
}

/// A key of this node, ready to encrypt and decrypt.
pub(crate) struct Seal(XChaCha20Poly1305);

impl Seal {
    pub(crate) fn new(keys: &SecretKeys) -> Self {
        Self(XChaCha20Poly1305::new(keys.gossip.bytes().into()))
    }

    /// Encrypts `sealed_datagram`.
    pub(crate) fn close(&self, id: DatagramId, sealed_datagram: &SealedDatagram) -> Vec<u8> {
        let nonce = id.nonce();
        let plain = sealed_datagram.encode();
        let payload = Payload {
            msg: &plain,
            aad: &[VERSION],
        };
        let sealed = self.0.encrypt(&XNonce::from(nonce), payload);
        let sealed = sealed.expect("a sealed datagram is shorter than 256 GiB");
        [&[VERSION], &nonce[..], &sealed].concat()
    }
}

/// Decrypts a datagram with the first of `seals` that fits.
pub(crate) fn open<'a>(
    seals: impl IntoIterator<Item = &'a Seal>,
    datagram: &[u8],
) -> Result<(DatagramId, SealedDatagram), SealError> {
    let (version, rest) = datagram.split_first().ok_or(SealError::Short)?;
    if *version != VERSION {
        return Err(SealError::Unsealed);
    }
    let (nonce, sealed) = rest
        .split_first_chunk::<NONCE_BYTES>()
        .filter(|(_, sealed)| sealed.len() >= HEADER_BYTES + TAG_BYTES)
        .ok_or(SealError::Short)?;
    let payload = || Payload {
        msg: sealed,
        aad: &[VERSION],
    };
    let plain = seals
        .into_iter()
        .find_map(|seal| seal.0.decrypt(&XNonce::from(*nonce), payload()).ok())
        .ok_or(SealError::Stranger)?;
    let sealed_datagram = SealedDatagram::decode(&plain).ok_or(SealError::Garbage)?;
    Ok((DatagramId::from_nonce(nonce), sealed_datagram))
}

/// Returns true if the bytes are a datagram sealed with these keys, or the decrypted content of
/// one. Used for fuzzing.
#[must_use]
pub fn is_sealed_datagram(keys: &SecretKeys, bytes: &[u8]) -> bool {
    let seal = Seal::new(keys);
    let open = open([&seal], bytes).is_ok();
    open || SealedDatagram::decode(bytes)
        .is_some_and(|sealed_datagram| sealed_datagram.encode() == bytes)
}

impl DatagramId {
    fn nonce(self) -> [u8; NONCE_BYTES] {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..PROCESS_ID_BYTES].copy_from_slice(&self.process);
        nonce[PROCESS_ID_BYTES..].copy_from_slice(&self.number.to_be_bytes());
        nonce
    }

    fn from_nonce(nonce: &[u8; NONCE_BYTES]) -> Self {
        let (process, number) = nonce.split_at(PROCESS_ID_BYTES);
        Self {
            process: process.try_into().expect("it was split at this length"),
            number: u64::from_be_bytes(number.try_into().expect("8 bytes are left")),
        }
    }
}

impl SealedDatagram {
    fn encode(&self) -> Vec<u8> {
        let kind = [self.kind as u8];
        let sent_to = address_bytes(self.sent_to);
        [&kind[..], &self.proof, &self.offer, &sent_to, &self.body].concat()
    }

    fn decode(plain: &[u8]) -> Option<Self> {
        let (kind, rest) = plain.split_first()?;
        let (proof, rest) = rest.split_first_chunk::<16>()?;
        let (offer, rest) = rest.split_first_chunk::<16>()?;
        let (ip, rest) = rest.split_first_chunk::<16>()?;
        let (port, body) = rest.split_first_chunk::<2>()?;
        let kind = match kind {
            0 => Kind::Message,
            1 => Kind::Greeting,
            2 => Kind::Reply,
            _ => return None,
        };
        if kind != Kind::Message && !body.is_empty() {
            return None;
        }
        let ip = IpAddr::V6(Ipv6Addr::from(*ip)).to_canonical();
        Some(Self {
            kind,
            proof: *proof,
            offer: *offer,
            sent_to: SocketAddr::new(ip, u16::from_be_bytes(*port)),
            body: body.to_vec(),
        })
    }
}

/// Encodes an address. Sealed datagrams contain this encoding, and a token is a keyed hash of it.
pub(crate) fn address_bytes(address: SocketAddr) -> [u8; ADDRESS_BYTES] {
    let ip = match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let mut bytes = [0; ADDRESS_BYTES];
    bytes[..16].copy_from_slice(&ip.octets());
    bytes[16..].copy_from_slice(&address.port().to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use grapevine_secret::{Secret, Secrets};
    use proptest::prelude::*;

    use super::*;

    fn seal(secret: u8, cluster: &str) -> Seal {
        let secrets = Secrets::new(vec![Secret::from_bytes([secret; 32])]).expect("one secret");
        Seal::new(&secrets.keys(cluster)[0])
    }

    fn sealed_datagram(body: &[u8]) -> SealedDatagram {
        SealedDatagram {
            kind: Kind::Message,
            proof: [2; 16],
            offer: [3; 16],
            sent_to: SocketAddr::from(([192, 0, 2, 7], 7_901)),
            body: body.to_vec(),
        }
    }

    const ID: DatagramId = DatagramId {
        process: [1; 16],
        number: 7,
    };

    fn hex(bytes: &[u8]) -> String {
        let hex = bytes.iter().map(|byte| format!("{byte:02x}"));
        hex.collect::<Vec<_>>().concat()
    }

    /// Fails if a new version seals differently. Nodes of two versions must be able to read each
    /// other's datagrams. The expected value was computed with Python's `blake3` and `PyNaCl`.
    #[test]
    fn the_encoding_of_a_sealed_datagram_stays_the_same() {
        let sealed = seal(7, "grapevine").close(ID, &sealed_datagram(b"gossip"));
        assert_eq!(
            hex(&sealed),
            "020101010101010101010101010101010100000000000000072fa9b40ca4b87a874eb93953024e8d7f6aca1c4807f717fbcb428e\
             96894f98d184db40b778b648c02ead5913048cb089fbeba01f9c8e82d51a138c316c4e208a946af99fc2c753091c"
        );
        assert_eq!(sealed.len(), SEALED_EXTRA_BYTES + 6);
    }

    #[test]
    fn only_the_same_secret_and_cluster_open_a_sealed_datagram() {
        let ours = seal(7, "grapevine");
        let other = seal(8, "grapevine");
        let sealed = ours.close(ID, &sealed_datagram(b"gossip"));
        assert_eq!(
            open([&other, &ours], &sealed),
            Ok((ID, sealed_datagram(b"gossip")))
        );
        assert_eq!(open([&other], &sealed), Err(SealError::Stranger));
        assert_eq!(open([&seal(7, "b")], &sealed), Err(SealError::Stranger));
        assert_eq!(open([], &sealed), Err(SealError::Stranger));
        assert_eq!(open([&ours], &[1, 2, 3]), Err(SealError::Unsealed));
        assert_eq!(open([&ours], &sealed[..91]), Err(SealError::Short));
        assert_eq!(open([&ours], &[]), Err(SealError::Short));
    }

    #[test]
    fn a_datagram_with_any_changed_bit_is_refused() {
        let ours = seal(7, "grapevine");
        let sealed = ours.close(ID, &sealed_datagram(b"gossip"));
        for bit in 0..sealed.len() * 8 {
            let mut changed = sealed.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(open([&ours], &changed).is_err(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _any = open([&seal(7, "grapevine")], &bytes);
            if let Some(sealed_datagram) = SealedDatagram::decode(&bytes) {
                let again = SealedDatagram::decode(&sealed_datagram.encode());
                prop_assert_eq!(again, Some(sealed_datagram));
            }
        }
    }
}
