//! The preface: the first bytes of each side of a connection. They name the protocol, the
//! version that the sender speaks, and how the following bytes are sealed.
//!
//! It is read before anything else, so two nodes that cannot understand each other can report why.
//! In a sealed connection, the handshake authenticates it, so nobody on the network path can change
//! it unnoticed. Its layout must stay the same in all versions.

/// The size of a preface.
pub const PREFACE_BYTES: usize = 8;

const MAGIC: [u8; 4] = *b"GRPV";

/// The preface: four bytes of magic, the version twice, the mode and the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Preface {
    pub(super) version: u8,
    pub(super) mode: Mode,
    pub(super) reply: Reply,
}

/// The handshake that follows the preface. The side that accepts repeats it if it agrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// None, because the sender has no secret.
    Plaintext = 0,
    /// Two hubs prove the cluster secret.
    Secret = 1,
    /// A leaf and a hub prove their keys.
    Leaf = 2,
    /// The same for a node with an invitation.
    Join = 3,
}

/// The reply of one side to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// The connection may go on.
    Accepted = 0,
    /// Refused: the versions or the modes differ.
    Incompatible = 1,
    /// Refused: the handshake message could not be decrypted.
    Undecryptable = 2,
}

impl Preface {
    pub(super) const fn new(version: u8, mode: Mode, reply: Reply) -> Self {
        Self {
            version,
            mode,
            reply,
        }
    }

    pub(super) const fn encode(self) -> [u8; PREFACE_BYTES] {
        let [one, two, three, four] = MAGIC;
        let version = self.version;
        let mode = self.mode as u8;
        [
            one,
            two,
            three,
            four,
            version,
            version,
            mode,
            self.reply as u8,
        ]
    }

    /// Returns `None` if the bytes are not a preface.
    pub(super) fn decode(bytes: [u8; PREFACE_BYTES]) -> Option<Self> {
        let [one, two, three, four, version, repeated, mode, reply] = bytes;
        if [one, two, three, four] != MAGIC || version != repeated {
            return None;
        }
        Some(Self {
            version,
            mode: match mode {
                0 => Mode::Plaintext,
                1 => Mode::Secret,
                2 => Mode::Leaf,
                3 => Mode::Join,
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
        let bytes = Preface::new(9, Mode::Secret, Reply::Undecryptable).encode();
        assert_eq!(bytes, *b"GRPV\x09\x09\x01\x02");
        for mode in [Mode::Plaintext, Mode::Secret, Mode::Leaf, Mode::Join] {
            for reply in [Reply::Accepted, Reply::Incompatible, Reply::Undecryptable] {
                let preface = Preface::new(9, mode, reply);
                assert_eq!(Preface::decode(preface.encode()), Some(preface));
            }
        }
    }

    #[test]
    fn bytes_that_are_not_a_preface_are_refused() {
        assert_eq!(Preface::decode(*b"GET / HT"), None);
        assert_eq!(Preface::decode(*b"GRPV\x09\x09\x04\x00"), None);
        assert_eq!(Preface::decode(*b"GRPV\x09\x09\x00\x03"), None);
        assert_eq!(Preface::decode(*b"GRPV\x0b\x09\x00\x00"), None);
    }
}
