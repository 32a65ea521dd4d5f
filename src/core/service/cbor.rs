//! CBOR, the encoding of calls between nodes. bincode cannot decode the JSON values and optional
//! fields of commands.

use serde::{Serialize, de::DeserializeOwned};

use crate::ServiceError;

/// Appends `value` to `bytes`.
///
/// The type of `value` is erased, so the program has one copy of the encoder, and not one inside
/// the code of each type.
pub fn encode(
    value: &dyn erased_serde::Serialize,
    bytes: &mut Vec<u8>,
) -> Result<(), ServiceError> {
    encode_typed(&value, bytes)
}

/// Like [`encode`], with a copy of the encoder for `T`.
pub(crate) fn encode_typed<T: Serialize>(
    value: &T,
    bytes: &mut Vec<u8>,
) -> Result<(), ServiceError> {
    ciborium::into_writer(value, bytes).map_err(ServiceError::internal)
}

/// Decodes a value from the start of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ServiceError> {
    // Some types borrow their bytes from this buffer, so it must have room for the longest.
    let mut buffer = vec![0; bytes.len()];
    ciborium::de::from_reader_with_buffer(bytes, &mut buffer).map_err(ServiceError::internal)
}

/// Like [`encode`], into a new buffer.
pub(crate) fn to_vec(value: &dyn erased_serde::Serialize) -> Result<Vec<u8>, ServiceError> {
    let mut bytes = Vec::new();
    encode(value, &mut bytes).map(|()| bytes)
}
