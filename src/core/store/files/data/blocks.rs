//! The encoding of long version vectors on disk: the settled blocks and the GC frontiers.
//!
//! All partitions contain the same incarnations. So one list for the whole file gives each
//! incarnation a small number, and a vector is a list of numbers and sequence numbers. The list is
//! sorted by replica id, and each number is stored as the difference from the one before. Numbers
//! are given in the order in which incarnations first appear. That is mostly the order of their
//! ids, so most differences are 1.
//!
//! Invariants: a number always means the same incarnation, and numbers have no gaps. A number is
//! written in the same transaction as the first vector that uses it.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Rank, ReplicaId, Seq, VersionVector};
use grapevine_model::Frontier;
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use crate::StoreError;

/// The name of the list of numbers in errors.
const REPLICAS_NAME: &str = "replicas";

const FORMAT: u8 = 1;

/// For each incarnation, the difference of its number from the previous one, and its sequence
/// number.
#[derive(Debug, Serialize, Deserialize)]
struct StoredVector(Vec<(i64, u64)>);

#[derive(Debug, Serialize, Deserialize)]
struct StoredFrontier {
    vector: StoredVector,
    rank: Rank,
}

/// The incarnations and their numbers.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    ids: Vec<ReplicaId>,
    /// The number of incarnations that are already in the table.
    stored: usize,
    numbers: BTreeMap<ReplicaId, i64>,
}

impl Replicas {
    /// Reads all numbers from their rows.
    pub(crate) fn read<'a>(
        rows: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Result<Self, StoreError> {
        let mut replicas = Self::default();
        for (key, value) in rows {
            let number = u32::try_from(replicas.ids.len()).ok().map(u32::to_be_bytes);
            let id = value.strip_prefix(&[FORMAT]);
            let id = id.and_then(|id| id.try_into().ok());
            let is_next = number.is_some_and(|number| key == number);
            let id = id
                .filter(|_| is_next)
                .ok_or(StoreError::Key(REPLICAS_NAME))?;
            replicas.add(ReplicaId::from_bytes(id));
        }
        replicas.stored = replicas.ids.len();
        Ok(replicas)
    }

    /// Writes the numbers that were given after the table was read.
    pub(crate) fn write(
        &self,
        mut put: impl FnMut(&[u8], &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for (number, id) in self.ids.iter().enumerate().skip(self.stored) {
            let number = u32::try_from(number).map_err(|_| StoreError::Exhausted)?;
            let mut value = vec![FORMAT];
            value.extend_from_slice(id.as_bytes());
            put(&number.to_be_bytes(), &value)?;
        }
        Ok(())
    }

    pub(crate) fn encode_vector(&mut self, vector: &VersionVector) -> Result<Vec<u8>, StoreError> {
        let stored = self.number(vector);
        Ok(codec::encode_versioned(FORMAT, &stored)?)
    }

    pub(crate) fn decode_vector(
        &self,
        table: &'static str,
        bytes: &[u8],
    ) -> Result<VersionVector, StoreError> {
        let row = |source| StoreError::Row { table, source };
        let stored: StoredVector = codec::decode_versioned(FORMAT, bytes).map_err(row)?;
        self.name(table, stored)
    }

    pub(crate) fn encode_frontier(&mut self, frontier: &Frontier) -> Result<Vec<u8>, StoreError> {
        let stored = StoredFrontier {
            vector: self.number(&frontier.vector),
            rank: frontier.rank,
        };
        Ok(codec::encode_versioned(FORMAT, &stored)?)
    }

    pub(crate) fn decode_frontier(
        &self,
        table: &'static str,
        bytes: &[u8],
    ) -> Result<Frontier, StoreError> {
        let row = |source| StoreError::Row { table, source };
        let stored: StoredFrontier = codec::decode_versioned(FORMAT, bytes).map_err(row)?;
        Ok(Frontier {
            vector: self.name(table, stored.vector)?,
            rank: stored.rank,
        })
    }

    fn add(&mut self, id: ReplicaId) -> i64 {
        let number =
            i64::try_from(self.ids.len()).expect("the memory is full before the numbers end");
        self.ids.push(id);
        self.numbers.insert(id, number);
        number
    }

    fn number(&mut self, vector: &VersionVector) -> StoredVector {
        let mut before = -1;
        let entries = vector.iter().map(|(replica, seq)| {
            let known = self.numbers.get(&replica).copied();
            let number = known.unwrap_or_else(|| self.add(replica));
            let step = number - before;
            before = number;
            (step, seq.get())
        });
        StoredVector(entries.collect())
    }

    fn name(&self, table: &'static str, stored: StoredVector) -> Result<VersionVector, StoreError> {
        let mut number = -1_i64;
        let mut entries = Vec::with_capacity(stored.0.len());
        for (step, seq) in stored.0 {
            number = number.saturating_add(step);
            let id = usize::try_from(number)
                .ok()
                .and_then(|index| self.ids.get(index));
            let id = id.ok_or(StoreError::Key(REPLICAS_NAME))?;
            entries.push((*id, Seq::new(seq)));
        }
        VersionVector::from_settled(entries).map_err(|error| StoreError::Row {
            table,
            source: codec::CodecError::Decode(error.to_string()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn incarnation(number: u8) -> ReplicaId {
        ReplicaId::from_bytes([number; 16])
    }

    fn vector(entries: &[(u8, u64)]) -> VersionVector {
        let entries = entries
            .iter()
            .map(|(replica, seq)| (incarnation(*replica), Seq::new(*seq)));
        entries.collect()
    }

    #[test]
    fn a_decoded_vector_or_frontier_equals_the_encoded_one() {
        let mut replicas = Replicas::default();
        // The second vector has an incarnation between the numbered ones, and larger sequence
        // numbers.
        for entries in [&[(1, 5), (9, 6)][..], &[(1, 6), (4, 300), (9, 70_000)], &[]] {
            let vector = vector(entries);
            let bytes = replicas
                .encode_vector(&vector)
                .expect("a small vector is encoded");
            let back = replicas.decode_vector("settled_v1", &bytes);
            assert_eq!(back.expect("it was just encoded"), vector);
        }
        let frontier = Frontier {
            vector: vector(&[(4, 1), (9, 2)]),
            rank: Rank::new(7),
        };
        let bytes = replicas
            .encode_frontier(&frontier)
            .expect("a small frontier is encoded");
        let back = replicas.decode_frontier("frontiers_v1", &bytes);
        assert_eq!(back.expect("it was just encoded"), frontier);
    }

    #[test]
    fn the_stored_bytes_of_a_vector_stay_the_same() {
        let mut replicas = Replicas::default();
        replicas.add(incarnation(1));
        replicas.add(incarnation(9));
        let bytes = replicas.encode_vector(&vector(&[(1, 5), (4, 300), (9, 6)]));
        // Numbers 0, 2 and 1: differences of 1, 2 and -1.
        let expected = [1, 3, 2, 5, 4, 0xFB, 0x2C, 1, 1, 6];
        assert_eq!(bytes.expect("a small vector is encoded"), expected);
    }

    #[test]
    fn a_vector_with_an_unknown_number_or_a_wrong_order_is_refused() {
        let mut replicas = Replicas::default();
        let bytes = replicas.encode_vector(&vector(&[(1, 5), (9, 6)]));
        let bytes = bytes.expect("a small vector is encoded");
        let read = |replicas: &Replicas, bytes: &[u8]| replicas.decode_vector("settled_v1", bytes);
        assert!(read(&Replicas::default(), &bytes).is_err());
        for wrong in [
            // The same incarnation twice, a number below the first, and the sequence number 0.
            [1, 2, 2, 5, 0, 6],
            [1, 2, 1, 5, 2, 6],
            [1, 2, 2, 0, 2, 6],
        ] {
            assert!(read(&replicas, &wrong).is_err(), "{wrong:?}");
        }
    }
}
