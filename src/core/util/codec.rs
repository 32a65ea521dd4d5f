//! The encoding of stored rows and of sync messages: bincode 2.0.1 with serde, always with a size
//! limit. Forwarded commands and hints use CBOR instead, because they contain JSON values. Lists of
//! cells have a shorter encoding of their own, in the model's `cell_codec`.
//!
//! bincode gets no more releases, so its version is pinned. Golden vectors in `crdt/tests` and
//! `tests` record the bytes, so that a compatible replacement stays possible. No other module uses
//! bincode.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use bincode::config::{Configuration, Limit};
use serde::{Serialize, de::DeserializeOwned};

/// The maximum size of one decoded value: 256 MiB. Frames and rows have lower limits of their own.
/// This one is far above them, because bincode counts a number with its full width, however short
/// its encoding is.
pub(crate) const MAX_ENCODED_BYTES: usize = 256 * 1024 * 1024;

const CONFIG: Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    Limit<MAX_ENCODED_BYTES>,
> = bincode::config::standard().with_limit::<MAX_ENCODED_BYTES>();

/// The reason why a value could not be encoded or decoded. No state changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The value cannot be encoded.
    #[error("cannot encode: {0}")]
    Encode(String),
    /// The bytes are not an encoding of the type.
    #[error("cannot decode: {0}")]
    Decode(String),
    /// More bytes follow the value.
    #[error("{0} unexpected bytes follow the value")]
    Trailing(usize),
    /// This version cannot read the format byte.
    #[error("unknown format {found}, expected {expected}")]
    Format {
        /// The format byte found.
        found: u8,
        /// The format byte of this version.
        expected: u8,
    },
    /// There are no bytes.
    #[error("there are no bytes to decode")]
    Empty,
}

/// Returns the encoding of `value`.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Appends the encoding of `value` to `bytes`. After an error, `bytes` may hold a part of it.
pub fn encode_into<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
    bincode::serde::encode_into_std_write(value, bytes, CONFIG)
        .map(drop)
        .map_err(|error| CodecError::Encode(error.to_string()))
}

/// Returns the length of the encoding of `value`, without storing it.
pub fn encoded_len<T: Serialize>(value: &T) -> Result<usize, CodecError> {
    bincode::serde::encode_into_std_write(value, &mut std::io::sink(), CONFIG)
        .map_err(|error| CodecError::Encode(error.to_string()))
}

/// Decodes a value. It must use all of `bytes`.
pub fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<T, CodecError> {
    let value = decode_front(&mut bytes)?;
    match bytes.len() {
        0 => Ok(value),
        trailing => Err(CodecError::Trailing(trailing)),
    }
}

/// Decodes the value at the start of `bytes`, and removes it from them.
pub fn decode_front<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<T, CodecError> {
    let (value, read) = bincode::serde::decode_from_slice(bytes, CONFIG)
        .map_err(|error| CodecError::Decode(error.to_string()))?;
    *bytes = &bytes[read..];
    Ok(value)
}

/// Returns the format byte `format`, followed by the encoding of `value`.
pub fn encode_versioned<T: Serialize>(format: u8, value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(64);
    bytes.push(format);
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Decodes the value after the format byte, which must be `format`.
pub fn decode_versioned<T: DeserializeOwned>(format: u8, bytes: &[u8]) -> Result<T, CodecError> {
    let (found, rest) = bytes.split_first().ok_or(CodecError::Empty)?;
    if *found != format {
        return Err(CodecError::Format {
            found: *found,
            expected: format,
        });
    }
    decode(rest)
}
