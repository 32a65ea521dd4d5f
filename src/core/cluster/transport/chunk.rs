//! A chunk: the unit on the wire. It has a header of 4 bytes, and a payload.
//!
//! The first byte of the header is the [`Kind`], and the other three are the length of the payload
//! (big-endian). So a chunk of kind 0 is the same as a short [`Frame`](super::Frame).

use super::FrameError;

/// The size of the header.
pub(super) const HEADER_BYTES: usize = 4;

/// Maximum number of bytes of a lane in one chunk, before compression: 64 KiB.
pub const MAX_CHUNK_BYTES: usize = 64 * 1024;

/// Compression makes random bytes a little longer.
const MAX_COMPRESSED_BYTES: usize = MAX_CHUNK_BYTES + 1024;

/// A stream of frames within a link. The lanes take turns, so that a long frame delays only the
/// frames of its own lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Requests, reports and other short messages.
    Control,
    /// New writes.
    Push,
    /// The pages of pulls, rejoins and repairs.
    Page,
}

impl Lane {
    pub(super) const ALL: [Self; 3] = [Self::Control, Self::Push, Self::Page];
}

/// The kind of a chunk's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// One message, not compressed. Without a payload, it is a keep-alive.
    Plain,
    /// The next bytes of a lane, compressed.
    Data(Lane),
    /// How many more bytes of data chunks have arrived (4 bytes).
    Ack,
    /// The [`Prefix`](super::partial::Prefix) of a page that an earlier connection delivered.
    Offer,
    /// The length of the next page (4 bytes). The page begins with the offered prefix, which is not
    /// sent again.
    Resume,
}

impl Kind {
    const CODES: [(Self, u8); 7] = [
        (Self::Plain, 0),
        (Self::Data(Lane::Control), 0x81),
        (Self::Data(Lane::Push), 0x82),
        (Self::Data(Lane::Page), 0x83),
        (Self::Ack, 0x84),
        (Self::Offer, 0x85),
        (Self::Resume, 0x86),
    ];
}

/// Replaces the content of `chunk` by a header and `payload`.
pub(super) fn encode(kind: Kind, payload: &[u8], chunk: &mut Vec<u8>) {
    let length = u32::try_from(payload.len()).expect("a payload is short");
    let mut header = length.to_be_bytes();
    let code = Kind::CODES.iter().find(|(known, _)| *known == kind);
    header[0] = code.expect("every kind has a code").1;
    chunk.clear();
    chunk.extend_from_slice(&header);
    chunk.extend_from_slice(payload);
}

/// Reads the kind and the length of the payload at the start of `received`. Returns `None` until
/// the header has arrived.
pub(super) fn header(received: &[u8]) -> Result<Option<(Kind, usize)>, FrameError> {
    let Some(&[code, high, middle, low]) = received.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    let known = Kind::CODES.iter().find(|(_, known)| *known == code);
    let (kind, _) = known.ok_or(FrameError::Chunk("its kind is unknown"))?;
    let bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
    let limit = match kind {
        Kind::Data(_) => MAX_COMPRESSED_BYTES,
        Kind::Plain | Kind::Ack | Kind::Offer | Kind::Resume => MAX_CHUNK_BYTES,
    };
    if bytes > limit {
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(Some((*kind, bytes)))
}

/// Encodes a payload that is one number.
pub(super) fn encode_number(number: usize) -> [u8; 4] {
    u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes()
}

/// Decodes a payload that is one number.
pub(super) fn decode_number(payload: &[u8]) -> Result<usize, FrameError> {
    let bytes = payload.try_into();
    let bytes = bytes.map_err(|_| FrameError::Chunk("its payload is not a number"))?;
    Ok(u32::from_be_bytes(bytes) as usize)
}
