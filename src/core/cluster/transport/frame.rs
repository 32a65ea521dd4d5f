//! A frame: an encoded message after its length.

use std::{io, time::Duration};

use bytes::Bytes;
use grapevine_crdt::raw::Timestamp;
use grapevine_model::{CommitRecord, cell_codec::messages};
use grapevine_sync::{MAX_FRAME_BYTES, Message};
use grapevine_util::codec::{self, CodecError};
use serde::Serialize;

/// The size of the length at the start of a frame.
pub const LENGTH_BYTES: usize = 4;

/// A frame could not be encoded, sent or received. The link ends; nothing else changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The frame is too long.
    #[error("a frame has {bytes} bytes; at most {limit} are allowed")]
    TooLarge {
        /// Its size without the length.
        bytes: usize,
        /// The greatest size allowed.
        limit: usize,
    },
    /// The connection ended inside a frame.
    #[error("the connection ended inside a frame")]
    Torn,
    /// The bytes are not a message.
    #[error("a frame is not a valid message: {0}")]
    Garbage(#[from] CodecError),
    /// A chunk is invalid, for this reason.
    #[error("a chunk is invalid: {0}")]
    Chunk(&'static str),
    /// The peer sent nothing for too long.
    #[error("the peer sent nothing for {0:?}")]
    Silent(Duration),
    /// The peer read nothing for too long.
    #[error("the peer read nothing for {0:?}")]
    Stalled(Duration),
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
}

/// The last field of a [`Message::Push`].
#[derive(Serialize)]
struct Records<'a>(#[serde(with = "messages::records")] &'a [&'a CommitRecord]);

/// An encoded message with its length. A clone shares the bytes, so one encoding serves many peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame(Bytes);

impl Frame {
    /// Encodes `message`.
    pub fn encode(message: &Message) -> Result<Self, FrameError> {
        let mut bytes = vec![0; LENGTH_BYTES];
        codec::encode_into(message, &mut bytes)?;
        Self::with_length(bytes)
    }

    /// Encodes a [`Message::Push`] without a clone of the records.
    pub(crate) fn encode_push(
        clock: Timestamp,
        records: &[&CommitRecord],
    ) -> Result<Self, FrameError> {
        let mut bytes = vec![0; LENGTH_BYTES];
        let empty = Message::Push {
            clock,
            records: Vec::new(),
        };
        codec::encode_into(&empty, &mut bytes)?;
        // The real list replaces the empty one.
        bytes.truncate(bytes.len() - codec::encoded_len(&Records(&[]))?);
        codec::encode_into(&Records(records), &mut bytes)?;
        Self::with_length(bytes)
    }

    /// Writes the length into the first bytes, which are reserved for it.
    fn with_length(mut bytes: Vec<u8>) -> Result<Self, FrameError> {
        let body = bytes.len() - LENGTH_BYTES;
        let length = u32::try_from(body)
            .ok()
            .filter(|_| body <= MAX_FRAME_BYTES)
            .ok_or(FrameError::TooLarge {
                bytes: body,
                limit: MAX_FRAME_BYTES,
            })?;
        bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        Ok(Self(bytes.into()))
    }

    /// Returns an empty frame, which keeps the connection alive.
    #[must_use]
    pub(crate) const fn keep_alive() -> Self {
        Self(Bytes::from_static(&[0; LENGTH_BYTES]))
    }

    /// Returns all bytes of the frame, length included.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Reads the length at the start of `received`. Returns `None` until its bytes have arrived.
pub(super) fn announced(received: &[u8]) -> Result<Option<usize>, FrameError> {
    let Some((length, _)) = received.split_first_chunk::<LENGTH_BYTES>() else {
        return Ok(None);
    };
    let bytes = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
    if bytes > MAX_FRAME_BYTES {
        let limit = MAX_FRAME_BYTES;
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(Some(bytes))
}
