//! Names of writes: the replica that made the write, and its number among that replica's writes to
//! the partition.
//!
//! A dot names one immutable write to one entity for ever. For each replica and partition, `seq`
//! starts at 1 and has no gaps. The partition is not part of the type, because a dot is only
//! compared with dots of its own partition.

use core::{cmp::Ordering, fmt};

use serde::{Deserialize, Serialize};

use super::raw_bytes;

/// The id of a writer. Only one process at a time writes under it.
///
/// In a document, it is random. On a node, it is a UUID v7 that names an incarnation, and can
/// outlive a clean restart.
///
/// ```
/// use grapevine_crdt::raw::ReplicaId;
///
/// let replica = ReplicaId::from_bytes([0xab; 16]);
/// assert_eq!(replica.to_string(), "abababab-abab-abab-abab-abababababab");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReplicaId(#[serde(with = "raw_bytes")] [u8; 16]);

impl ReplicaId {
    /// Creates an id from the bytes of its UUID (big-endian, RFC 9562 section 4).
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes of the UUID (big-endian, RFC 9562 section 4).
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl Ord for ReplicaId {
    /// The order of the bytes. A comparison of numbers needs no function call.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for ReplicaId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for ReplicaId {
    /// Writes the hyphenated lower-case form of RFC 9562 section 4.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            if matches!(index, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The last 48 bits of a replica id. They are random, so the incarnations of a cluster have
/// different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Origin([u8; 6]);

impl Origin {
    /// Stands for the external writers of a counter.
    pub(crate) const EXTERNAL: Self = Self(*b"extern");

    /// Creates an origin from its bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 6]) -> Self {
        Self(bytes)
    }

    /// Returns its bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 6] {
        &self.0
    }
}

impl From<ReplicaId> for Origin {
    fn from(replica: ReplicaId) -> Self {
        Self(*replica.0.last_chunk().expect("a replica id has 16 bytes"))
    }
}

impl fmt::Display for Origin {
    /// Writes 12 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [0; 8];
        bytes[2..].copy_from_slice(&self.0);
        write!(f, "{:012x}", u64::from_be_bytes(bytes))
    }
}

/// The sequence number of a write: its number among the writes of one replica to one partition. The
/// first is 1.
///
/// ```
/// use grapevine_crdt::raw::Seq;
///
/// assert_eq!(Seq::ZERO.next(), Some(Seq::new(1)));
/// assert_eq!(Seq::new(u64::MAX).next(), None);
/// ```
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Seq(u64);

impl Seq {
    /// The number before the first write.
    pub const ZERO: Self = Self(0);

    /// Creates a sequence number. The first write has 1; 0 means no write.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the plain number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the number of the next write, or `None` after 2^64 - 1 writes.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(number) => Some(Self(number)),
            None => None,
        }
    }
}

/// The name of one write. It is unique in its document, or in its partition of a node.
///
/// The order (replica first, then `seq`) breaks ties between equal ranks. It says nothing about
/// time.
///
/// ```
/// use grapevine_crdt::raw::{Dot, ReplicaId, Seq};
///
/// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
/// assert!(Dot::new(a, Seq::new(9)) < Dot::new(b, Seq::new(1)));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The replica that wrote.
    pub replica: ReplicaId,
    /// The number of the write among the replica's writes to the document or partition.
    pub seq: Seq,
}

impl Dot {
    /// Names the `seq`-th write of `replica`.
    #[must_use]
    pub const fn new(replica: ReplicaId, seq: Seq) -> Self {
        Self { replica, seq }
    }
}
