//! The ids of partitions.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The number of fixed slices of the key space.
pub const PARTITIONS: usize = 256;

/// The number of partitions that hold user data.
const USER_PARTITIONS: u16 = 253;

/// One of [`PARTITIONS`] fixed slices of the key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId(u8);

impl PartitionId {
    /// Creates the id of the partition with this number.
    #[must_use]
    pub const fn new(number: u8) -> Self {
        Self(number)
    }

    /// Returns the partitions that hold user data, in order.
    pub fn user_partitions() -> impl DoubleEndedIterator<Item = Self> + ExactSizeIterator {
        Self::all().take(usize::from(USER_PARTITIONS))
    }

    /// Returns the partition of the member list.
    #[must_use]
    pub const fn member_list() -> Self {
        Self(253)
    }

    /// Returns the partition of the access tokens.
    #[must_use]
    pub const fn tokens() -> Self {
        Self(254)
    }

    /// Returns the partition of the checkpoints.
    #[must_use]
    pub const fn checkpoints() -> Self {
        Self(255)
    }

    /// Returns the number of the partition.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }

    /// Returns the index of the partition in an array of [`PARTITIONS`].
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// Returns all partitions, in order.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> + ExactSizeIterator {
        (0..=u8::MAX).map(Self)
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
