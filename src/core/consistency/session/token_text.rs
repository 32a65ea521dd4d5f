//! The text form of tokens: short, and in the alphabet of base64url (RFC 4648, section 5), so that
//! a token fits into a header, a URL or a file name.
//!
//! "Token" here means an opaque text: a session token, a position, the version of an entity or a
//! cut. Clients do not interpret tokens, but they send them back. So the input here may be forged.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Dot, ReplicaId, Seq};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::PartitionId;

/// The reason why a text is refused as a token. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidOpaqueToken {
    /// The text is longer than any token of its kind.
    #[error("the token is too long; at most {0} characters are allowed")]
    TooLong(usize),
    /// The text was not made by a node, is a token of another kind or version, or is damaged.
    #[error("this is not a token from a node, or it is damaged")]
    Unreadable,
}

/// The packed form of vectors: it lists each replica once, and the entries refer to the list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PackedVectors {
    replicas: Vec<[u8; 16]>,
    partitions: Vec<(u8, Vec<(usize, u64)>)>,
}

impl PackedVectors {
    /// Packs the entries of the vectors of some partitions, which must be sorted.
    pub fn pack<V: Iterator<Item = (ReplicaId, Seq)>>(
        vectors: impl Iterator<Item = (PartitionId, V)> + Clone,
    ) -> Self {
        let mut replicas = BTreeSet::new();
        for (_, vector) in vectors.clone() {
            replicas.extend(vector.map(|(replica, _)| replica));
        }
        let replicas = Vec::from_iter(replicas);
        let entry = |(replica, seq): (ReplicaId, Seq)| {
            (replicas.partition_point(|id| *id < replica), seq.get())
        };
        let partitions = vectors.map(|(id, vector)| (id.get(), vector.map(entry).collect()));
        Self {
            partitions: partitions.collect(),
            replicas: replicas.iter().map(|replica| *replica.as_bytes()).collect(),
        }
    }

    /// Returns the entries of each vector. Fails for data that [`Self::pack`] does not write.
    pub fn unpack(
        &self,
    ) -> Result<impl Iterator<Item = (PartitionId, impl Iterator<Item = Dot>)>, InvalidOpaqueToken>
    {
        let mut entries = self.partitions.iter().flat_map(|(_, entries)| entries);
        let is_sorted = self.partitions.is_sorted_by(|one, next| one.0 < next.0);
        if !is_sorted || entries.any(|(index, _)| *index >= self.replicas.len()) {
            return Err(InvalidOpaqueToken::Unreadable);
        }
        let dot = |&(index, seq): &(usize, u64)| {
            Dot::new(ReplicaId::from_bytes(self.replicas[index]), Seq::new(seq))
        };
        let partitions = self.partitions.iter();
        Ok(partitions.map(move |(id, entries)| (PartitionId::new(*id), entries.iter().map(dot))))
    }
}

/// Writes `value` as text, after the format byte `format`.
pub fn write<T: Serialize>(format: u8, value: &T) -> String {
    let bytes = codec::encode_versioned(format, value)
        .expect("a token is far below the size limit of the codec");
    to_base64(&bytes)
}

pub(super) fn to_base64(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Reads a text that [`write()`] made. `max_bytes` limits the length of its decoded bytes.
pub fn read<T: DeserializeOwned>(
    format: u8,
    text: &str,
    max_bytes: usize,
) -> Result<T, InvalidOpaqueToken> {
    let bytes = from_base64(text, max_bytes)?;
    codec::decode_versioned(format, &bytes).map_err(|_| InvalidOpaqueToken::Unreadable)
}

pub(super) fn from_base64(text: &str, max_bytes: usize) -> Result<Vec<u8>, InvalidOpaqueToken> {
    let max_chars = max_bytes.div_ceil(3) * 4;
    if text.len() > max_chars {
        return Err(InvalidOpaqueToken::TooLong(max_chars));
    }
    URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| InvalidOpaqueToken::Unreadable)
}
