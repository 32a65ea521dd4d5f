//! The preface: the first bytes of each side of a connection. They name the protocol, the
//! versions that the sender speaks, and whether the following bytes are sealed.
//!
//! It is read before anything else, so two nodes that cannot understand each other can report why.
//! In a sealed connection, the handshake authenticates it, so nobody on the network path can change
//! it unnoticed. Its layout must stay the same in all versions.

use grapevine_sync::VersionRange;

/// The size of a preface.
pub const PREFACE_BYTES: usize = 8;

const MAGIC: [u8; 4] = *b"GRPV";
const PLAINTEXT: u8 = 0;
const SEALED: u8 = 1;

/// The preface: four bytes of magic, the oldest and the newest version, whether the sender seals,
/// and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Preface {
    pub(super) versions: VersionRange,
    pub(super) sealed: bool,
    pub(super) reply: Reply,
}

/// The reply of one side to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The connection may go on.
    Accepted = 0,
    /// Refused: there is no common version, or the sealing differs.
    Incompatible = 1,
    /// Refused: the handshake message could not be decrypted.
    Undecryptable = 2,
}

impl Preface {
    pub(super) const fn new(versions: VersionRange, sealed: bool, reply: Reply) -> Self {
        Self {
            versions,
            sealed,
            reply,
        }
    }

    pub(super) const fn encode(self) -> [u8; PREFACE_BYTES] {
        let [one, two, three, four] = MAGIC;
        let VersionRange { min, max } = self.versions;
        let sealed = if self.sealed { SEALED } else { PLAINTEXT };
        [one, two, three, four, min, max, sealed, self.reply as u8]
    }

    /// Returns `None` if the bytes are not a preface.
    pub(super) fn decode(bytes: [u8; PREFACE_BYTES]) -> Option<Self> {
        let [one, two, three, four, min, max, sealed, reply] = bytes;
        if [one, two, three, four] != MAGIC || min > max {
            return None;
        }
        Some(Self {
            versions: VersionRange { min, max },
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
        let versions = VersionRange { min: 9, max: 11 };
        let bytes = Preface::new(versions, true, Reply::Undecryptable).encode();
        assert_eq!(bytes, *b"GRPV\x09\x0b\x01\x02");
        for sealed in [true, false] {
            for reply in [Reply::Accepted, Reply::Incompatible, Reply::Undecryptable] {
                let preface = Preface::new(versions, sealed, reply);
                assert_eq!(Preface::decode(preface.encode()), Some(preface));
            }
        }
    }

    #[test]
    fn bytes_that_are_not_a_preface_are_refused() {
        assert_eq!(Preface::decode(*b"GET / HT"), None);
        assert_eq!(Preface::decode(*b"GRPV\x09\x0b\x02\x00"), None);
        assert_eq!(Preface::decode(*b"GRPV\x09\x0b\x00\x03"), None);
        assert_eq!(Preface::decode(*b"GRPV\x0b\x09\x00\x00"), None);
    }
}
