//! The address of an entity: its collection, its key, and the partition that follows from both.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{Collection, PartitionId, Partitioning};

/// The maximum length of a key, in bytes.
pub const MAX_KEY_BYTES: usize = 1_024;

/// Returns the partition of an entity: the first two bytes of BLAKE3(key) as a number, modulo 253.
/// For a collection of families, the name of the family takes the place of the key. So everything
/// that a key names is in one partition, and arrives on other nodes in order. The last three
/// partitions belong to the system. Keys with the same hash tag share a partition.
fn partition_of(collection: Collection, key: &str) -> PartitionId {
    let rules = collection.rules();
    let key = match rules.partitioning {
        Partitioning::OnePartition(partition) => return partition,
        Partitioning::Prefix => {
            let number = key
                .get(..2)
                .and_then(|digits| u8::from_str_radix(digits, 16).ok());
            return PartitionId::new(number.unwrap_or(0));
        }
        Partitioning::Families { .. } | Partitioning::Keys => {
            rules.partitioning.family_of(key).unwrap_or(key)
        }
    };
    let hash = blake3::hash(hashed_part(key).as_bytes());
    let number = u16::from_be_bytes([hash.as_bytes()[0], hash.as_bytes()[1]]);
    PartitionId::new(
        u8::try_from(usize::from(number) % PartitionId::user_partitions().len())
            .expect("a remainder of 253 fits a byte"),
    )
}

/// Returns the hash tag of a key, or the whole key if it has none. As in Redis Cluster, a hash tag
/// is the text between the first `{` and the next `}`, unless that is empty.
fn hashed_part(key: &str) -> &str {
    let tag = key
        .split_once('{')
        .and_then(|(_, rest)| rest.split_once('}'));
    tag.map(|(tag, _)| tag)
        .filter(|tag| !tag.is_empty())
        .unwrap_or(key)
}

/// The reason why a text cannot be the key of an entity. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidKey {
    /// The key is empty.
    #[error("the key is empty; it must have at least 1 byte")]
    Empty,
    /// The key has more than [`MAX_KEY_BYTES`] bytes.
    #[error("the key has {0} bytes; at most {MAX_KEY_BYTES} are allowed")]
    TooLong(usize),
}

/// The name of an entity: a collection, and a key of 1 to [`MAX_KEY_BYTES`] bytes of UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "EncodedId")]
pub struct EntityId {
    collection: Collection,
    key: String,
    /// It follows from the others.
    #[serde(skip_serializing)]
    partition: PartitionId,
}

/// An id as it is encoded.
#[derive(Deserialize)]
struct EncodedId {
    collection: Collection,
    key: String,
}

impl From<EncodedId> for EntityId {
    fn from(EncodedId { collection, key }: EncodedId) -> Self {
        Self::unchecked(collection, key)
    }
}

impl EntityId {
    /// Names the entity `key` of `collection`.
    pub fn new(collection: Collection, key: impl Into<String>) -> Result<Self, InvalidKey> {
        let id = Self::unchecked(collection, key.into());
        id.check().map(|()| id)
    }

    /// Like [`Self::new`], for a decoder. Its caller runs [`Self::check`].
    pub(crate) fn unchecked(collection: Collection, key: String) -> Self {
        Self {
            partition: partition_of(collection, &key),
            collection,
            key,
        }
    }

    /// Names an entity whose `partition` is known.
    pub fn in_partition(
        partition: PartitionId,
        collection: Collection,
        key: impl Into<String>,
    ) -> Result<Self, InvalidKey> {
        let id = Self {
            collection,
            key: key.into(),
            partition,
        };
        id.check().map(|()| id)
    }

    /// Checks the length of the key. Decoding does not check it, so call this for every decoded id.
    pub fn check(&self) -> Result<(), InvalidKey> {
        match self.key.len() {
            0 => Err(InvalidKey::Empty),
            1..=MAX_KEY_BYTES => Ok(()),
            bytes => Err(InvalidKey::TooLong(bytes)),
        }
    }

    /// Returns the kind of the entity. The same key in another collection is another entity.
    #[must_use]
    pub const fn collection(&self) -> Collection {
        self.collection
    }

    /// Returns the key within the collection.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the key as users know it. The members of a set have the key of the set.
    #[must_use]
    pub fn display_key(&self) -> &str {
        let family = (self.collection == Collection::Sets).then(|| self.key.split_once('\0'));
        family.flatten().map_or(&self.key, |(set, _)| set)
    }

    /// Returns the partition of the entity.
    #[must_use]
    pub const fn partition(&self) -> PartitionId {
        self.partition
    }
}

impl fmt::Display for EntityId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.collection, self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hash_tag_of_a_key_or_of_a_family_decides_its_partition() {
        let tags = ["{ada}.cart", "x{ada}{bob}", "{}{ada}", "a{{b}}", "{ada"].map(hashed_part);
        assert_eq!(tags, ["ada", "ada", "{}{ada}", "{b", "{ada"]);
        let partition = partition_of(Collection::Kv, "ada");
        assert_eq!(partition_of(Collection::Maps, "{ada}.cart"), partition);
        assert_eq!(partition_of(Collection::Sets, "x{ada}\0{bob}"), partition);
        assert_eq!(partition_of(Collection::Sets, "ada\0{bob}"), partition);
        assert_ne!(partition_of(Collection::Kv, "bob"), partition);
    }
}
