//! CBOR, the encoding of commands, replies and errors. bincode cannot decode their JSON values and
//! optional fields.

use std::fmt::Debug;

use bytes::Bytes;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeOwned},
    ser,
};

use crate::ServiceError;

/// A part of a call that is sent as a byte string with CBOR in it.
#[derive(Debug)]
pub struct Cbor<T>(pub T);

impl<T: Serialize> Serialize for Cbor<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&to_vec(&self.0).map_err(ser::Error::custom)?)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Cbor<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Bytes::deserialize(deserializer)?;
        decode(&bytes).map(Self).map_err(de::Error::custom)
    }
}

/// Returns the encoding of `value`.
///
/// The type of `value` is erased, so the program has one copy of the encoder, and not one inside
/// the code of each type.
pub fn to_vec(value: &dyn erased_serde::Serialize) -> Result<Vec<u8>, ServiceError> {
    let mut bytes = Vec::new();
    ciborium::into_writer(&value, &mut bytes).map_err(ServiceError::internal)?;
    Ok(bytes)
}

/// Decodes a value from the start of `bytes`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ServiceError> {
    // Some types borrow their bytes from this buffer, so it must have room for the longest.
    let mut buffer = vec![0; bytes.len()];
    ciborium::de::from_reader_with_buffer(bytes, &mut buffer).map_err(ServiceError::internal)
}
