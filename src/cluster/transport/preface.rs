//! The preface: the first bytes of each side of a connection. They name the protocol, its version,
//! and whether the following bytes are sealed.
//!
//! It is read before anything else, so two nodes that cannot understand each other can report why.
//! In a sealed connection, the handshake authenticates it, so nobody on the network path can change
//! it unnoticed.

use grapevine_sync::PROTOCOL_VERSION;

/// The size of a preface.
pub const PREFACE_BYTES: usize = 8;

const MAGIC: [u8; 4] = *b"GRPV";
const PLAINTEXT: u8 = 0;
const SEALED: u8 = 1;

/// The preface: four bytes of magic, the version (2 bytes, big-endian), whether the sender seals,
/// and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Preface {
    pub(super) version: u16,
    pub(super) sealed: bool,
    pub(super) reply: Reply,
}

/// The reply of one side to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The connection may go on.
    Accepted,
    /// Refused: the version or the sealing differs.
    Incompatible,
    /// Refused: the handshake message could not be decrypted.
    Undecryptable,
}

impl Preface {
    pub(super) const fn ours(sealed: bool, reply: Reply) -> Self {
        Self {
            version: PROTOCOL_VERSION,
            sealed,
            reply,
        }
    }

    pub(super) const fn encode(self) -> [u8; PREFACE_BYTES] {
        let [one, two, three, four] = MAGIC;
        let [high, low] = self.version.to_be_bytes();
        let sealed = if self.sealed { SEALED } else { PLAINTEXT };
        let reply = match self.reply {
            Reply::Accepted => 0,
            Reply::Incompatible => 1,
            Reply::Undecryptable => 2,
        };
        [one, two, three, four, high, low, sealed, reply]
    }

    /// Returns `None` if the bytes are not a preface. If the protocol version is not ours, only the
    /// version number is reliable.
    pub(super) fn decode(bytes: [u8; PREFACE_BYTES]) -> Option<Self> {
        let [one, two, three, four, high, low, sealed, reply] = bytes;
        if [one, two, three, four] != MAGIC {
            return None;
        }
        let version = u16::from_be_bytes([high, low]);
        if version != PROTOCOL_VERSION {
            let sealed = sealed == SEALED;
            let reply = Reply::Incompatible;
            return Some(Self {
                version,
                sealed,
                reply,
            });
        }
        Some(Self {
            version,
            sealed: match sealed {
                PLAINTEXT => false,
                SEALED => true,
                _ => return None,
            },
            reply: match reply {
                0 => Reply::Accepted,
                1 => Reply::Incompatible,
                2 => Reply::Undecryptable,
                _ => return None,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_of_a_preface_stays_the_same() {
        let bytes = Preface::ours(true, Reply::Undecryptable).encode();
        assert_eq!(bytes, *b"GRPV\x00\x08\x01\x02");
        for sealed in [true, false] {
            for reply in [Reply::Accepted, Reply::Incompatible, Reply::Undecryptable] {
                let preface = Preface::ours(sealed, reply);
                assert_eq!(Preface::decode(preface.encode()), Some(preface));
            }
        }
    }

    #[test]
    fn bytes_that_are_not_a_preface_are_refused() {
        assert_eq!(Preface::decode(*b"GET / HT"), None);
        assert_eq!(Preface::decode(*b"GRPV\x00\x08\x02\x00"), None);
        assert_eq!(Preface::decode(*b"GRPV\x00\x08\x00\x03"), None);
        let later = Preface::decode(*b"GRPV\x00\x09\xff\xff").expect("a later version");
        assert_eq!(later.version, 9);
    }
}
