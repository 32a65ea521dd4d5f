//! The bytes of a value of a map. Most are short, and then need no allocation.

use core::ops::Deref;

use smallvec::SmallVec;

/// Enough for a date, and for most names and numbers.
const INLINE_BYTES: usize = 24;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ValueBytes(SmallVec<u8, INLINE_BYTES>);

impl Clone for ValueBytes {
    /// The `clone` of the vector would copy byte by byte.
    #[inline]
    fn clone(&self) -> Self {
        Self::from(&**self)
    }
}

impl From<&[u8]> for ValueBytes {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        let mut copy = SmallVec::with_capacity(bytes.len());
        copy.extend_from_slice_copy(bytes);
        Self(copy)
    }
}

impl From<Vec<u8>> for ValueBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl Deref for ValueBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for ValueBytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}
