//! The encoding of a gossip datagram: a version byte, then a message as chitchat encodes it.
//!
//! With a cluster secret, these bytes are the body of a sealed datagram.

use chitchat::{ChitchatMessage, Deserializable, Serializable};

/// Maximum number of bytes of a datagram: the limit of UDP over IPv4.
pub const MAX_DATAGRAM_BYTES: usize = 65_507;

const VERSION: u8 = 1;

/// Maximum number of compressed blocks in a message. chitchat unpacks any number of them, each to
/// as much as 64 KiB.
const MAX_BLOCKS: usize = 128;
/// Every compressed block has these bytes: the part of the magic number that all versions of zstd
/// share.
const ZSTD_MAGIC: [u8; 3] = [0xb5, 0x2f, 0xfd];

/// A datagram could not be decoded. No state changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DatagramError {
    /// The datagram has no bytes.
    #[error("the datagram is empty")]
    Empty,
    /// The version byte is unknown.
    #[error("unknown version {0}, expected {VERSION}")]
    Version(u8),
    /// The bytes are not a message.
    #[error("not a gossip message: {0}")]
    Garbage(String),
    /// There are more bytes after the message.
    #[error("{0} bytes follow the message")]
    Trailing(usize),
}

/// Returns the datagram for `message`. It may be longer than [`MAX_DATAGRAM_BYTES`].
pub(crate) fn encode(message: &ChitchatMessage) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    message.serialize(&mut bytes);
    bytes
}

/// Decodes the message of a datagram.
pub fn decode(datagram: &[u8]) -> Result<ChitchatMessage, DatagramError> {
    let (version, mut rest) = datagram.split_first().ok_or(DatagramError::Empty)?;
    if *version != VERSION {
        return Err(DatagramError::Version(*version));
    }
    let blocks = rest
        .windows(ZSTD_MAGIC.len())
        .filter(|window| *window == ZSTD_MAGIC);
    if blocks.count() > MAX_BLOCKS {
        return Err(DatagramError::Garbage(
            "too many compressed blocks".to_owned(),
        ));
    }
    let message = ChitchatMessage::deserialize(&mut rest)
        .map_err(|error| DatagramError::Garbage(error.to_string()))?;
    match rest.len() {
        0 => Ok(message),
        trailing => Err(DatagramError::Trailing(trailing)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_message_survives_encoding_and_decoding() {
        let bytes = encode(&ChitchatMessage::BadCluster);
        assert_eq!(bytes[0], VERSION);
        let message = decode(&bytes).expect("the datagram is complete");
        assert_eq!(message, ChitchatMessage::BadCluster);
    }

    #[test]
    fn an_invalid_datagram_is_refused() {
        let good = encode(&ChitchatMessage::BadCluster);
        assert!(matches!(decode(&[]), Err(DatagramError::Empty)));
        let mut other = good.clone();
        other[0] = VERSION + 1;
        assert!(matches!(decode(&other), Err(DatagramError::Version(_))));
        let mut longer = good.clone();
        longer.push(0);
        assert!(matches!(decode(&longer), Err(DatagramError::Trailing(1))));
        let torn = &good[..good.len() - 1];
        assert!(matches!(decode(torn), Err(DatagramError::Garbage(_))));
    }

    #[test]
    fn a_message_with_too_many_compressed_blocks_is_refused() {
        // A block with an empty frame of zstd.
        let block = [1, 9, 0, 0x28, 0xb5, 0x2f, 0xfd, 0x20, 0, 1, 0, 0];
        let ack = |blocks| {
            [
                &[VERSION, 0x53, 0xb0, 0, 2][..],
                &block.repeat(blocks),
                &[0],
            ]
            .concat()
        };
        assert!(decode(&ack(128)).is_ok());
        assert!(decode(&ack(129)).is_err());
    }

    proptest! {
        #[test]
        fn garbage_never_panics(mut bytes in proptest::collection::vec(any::<u8>(), 0..200), kind in 0_u8..4) {
            let _any = decode(&bytes);
            // These bytes begin like a valid message: our version, then chitchat's magic number and
            // version.
            let mut likely = vec![VERSION, 0x53, 0xb0, 0, kind];
            likely.append(&mut bytes);
            let _any = decode(&likely);
        }
    }
}
