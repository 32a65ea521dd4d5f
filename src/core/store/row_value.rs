//! The value of a changed row: bytes, or a large entity that is not encoded as a whole.

use std::sync::Arc;

use bytes::Bytes;

use crate::{StoreError, StoredEntity, large_entity::LargeEntity, row_format};

/// The value of a row that is not in `data.redb` yet.
#[derive(Clone, Debug)]
pub enum RowValue {
    /// The encoded value.
    Bytes(Bytes),
    /// An entity with many fields.
    Large(Arc<LargeEntity>),
}

impl RowValue {
    pub(crate) fn into_bytes(self) -> Bytes {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Large(large) => large.to_row(),
        }
    }

    pub(crate) fn as_large(&self) -> Option<&LargeEntity> {
        match self {
            Self::Bytes(_) => None,
            Self::Large(large) => Some(large),
        }
    }

    pub(crate) fn to_entity(&self) -> Result<StoredEntity, StoreError> {
        match self {
            Self::Bytes(bytes) => row_format::decode_entity(bytes),
            Self::Large(large) => Ok(large.stored.clone()),
        }
    }
}
