//! A partial page: the beginning of a page whose connection broke.
//!
//! A page can be larger than what one connection carries, because entities are never split. So the
//! receiver keeps what it got, and offers its hash on the next connection. If the sender then has a
//! page that begins with the same bytes, it sends only the rest. The sender keeps no state for
//! this.

use bytes::Bytes;

use super::{FrameError, chunk};

/// A shorter beginning is not kept.
const MIN_PARTIAL_BYTES: usize = 4 * 1024;

/// Maximum number of bytes that are kept of a page: 16 MiB, more than one node can write to an
/// entity.
pub const MAX_PARTIAL_BYTES: usize = 16 * 1024 * 1024;

/// The first bytes of a message.
#[derive(Clone, Debug)]
pub struct PartialPage(pub(super) Bytes);

impl PartialPage {
    /// Returns `None` if the bytes are too few to be worth keeping.
    pub(super) fn new(received: &[u8]) -> Option<Self> {
        let retained = &received[..received.len().min(MAX_PARTIAL_BYTES)];
        (retained.len() >= MIN_PARTIAL_BYTES).then(|| Self(Bytes::copy_from_slice(retained)))
    }
}

/// Names the bytes of a [`PartialPage`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    pub(super) bytes: usize,
    hash: blake3::Hash,
}

impl Prefix {
    pub(super) fn new(partial: &PartialPage) -> Self {
        Self {
            bytes: partial.0.len(),
            hash: blake3::hash(&partial.0),
        }
    }

    /// Returns true if `message` begins with these bytes and has more.
    pub(super) fn begins(&self, message: &[u8]) -> bool {
        message.len() > self.bytes && blake3::hash(&message[..self.bytes]) == self.hash
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        [&self.hash.as_bytes()[..], &chunk::encode_number(self.bytes)].concat()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, FrameError> {
        let parts = payload.split_first_chunk();
        let (hash, bytes) = parts.ok_or(FrameError::Chunk("its offer has no hash"))?;
        Ok(Self {
            bytes: chunk::decode_number(bytes)?,
            hash: blake3::Hash::from_bytes(*hash),
        })
    }
}
