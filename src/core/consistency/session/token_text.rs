//! The text form of tokens: short, and in the alphabet of base64url (RFC 4648, section 5), so that
//! a token fits into a header, a URL or a file name.
//!
//! Clients do not interpret tokens, but they send them back. So the input here may be forged.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
use grapevine_util::codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::PartitionId;

/// The version vectors of some partitions.
pub type Vectors = BTreeMap<PartitionId, VersionVector>;

/// The reason why a text is refused as a token. No state changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidToken {
    /// The text is longer than any token of its kind.
    #[error("the token is too long; at most {0} characters are allowed")]
    TooLong(usize),
    /// The text was not made by a node, is a token of another kind or version, or is damaged.
    #[error("this is not a token from a node, or it is damaged")]
    Unreadable,
}

/// The packed form of vectors: it lists each replica once, and the entries refer to the list.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Packed {
    replicas: Vec<[u8; 16]>,
    partitions: Vec<(u8, Vec<(usize, u64)>)>,
}

impl Packed {
    /// Lists each replica once.
    #[must_use]
    pub fn pack(vectors: &Vectors) -> Self {
        let all = vectors.values().flat_map(VersionVector::iter);
        let mut replicas: Vec<_> = all.map(|(replica, _)| *replica.as_bytes()).collect();
        replicas.sort_unstable();
        replicas.dedup();
        let index = |replica: ReplicaId| replicas.partition_point(|it| it < replica.as_bytes());
        let entries = |vector: &VersionVector| {
            let entries = vector.iter();
            entries
                .map(|(replica, seq)| (index(replica), seq.get()))
                .collect()
        };
        Self {
            partitions: vectors
                .iter()
                .map(|(partition, vector)| (partition.get(), entries(vector)))
                .collect(),
            replicas,
        }
    }

    /// Restores the vectors. Fails for entries that [`Self::pack`] does not write.
    pub fn unpack(self) -> Result<Vectors, InvalidToken> {
        let mut vectors = Vectors::new();
        for (partition, entries) in self.partitions {
            let mut vector = Vec::new();
            for (index, seq) in entries {
                let replica = self.replicas.get(index);
                let replica = replica.ok_or(InvalidToken::Unreadable)?;
                vector.push((ReplicaId::from_bytes(*replica), Seq::new(seq)));
            }
            let twice = vectors.insert(PartitionId::new(partition), vector.into_iter().collect());
            if twice.is_some() {
                return Err(InvalidToken::Unreadable);
            }
        }
        Ok(vectors)
    }
}

/// Writes `value` as text, after the format byte `format`.
pub fn write<T: Serialize>(format: u8, value: &T) -> String {
    let bytes = codec::encode_versioned(format, value)
        .expect("a token is far below the size limit of the codec");
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Reads a text that [`write()`] made. `max_bytes` limits the length of its decoded bytes.
pub fn read<T: DeserializeOwned>(
    format: u8,
    text: &str,
    max_bytes: usize,
) -> Result<T, InvalidToken> {
    let max_chars = max_bytes.div_ceil(3) * 4;
    if text.len() > max_chars {
        return Err(InvalidToken::TooLong(max_chars));
    }
    let bytes = URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| InvalidToken::Unreadable)?;
    codec::decode_versioned(format, &bytes).map_err(|_| InvalidToken::Unreadable)
}
