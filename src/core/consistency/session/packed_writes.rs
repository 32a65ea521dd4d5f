//! Encodes and decodes the writes of a session token.
//!
//! The bytes list the replicas, and then the partitions. A partition has its number and a list of
//! writes. A write is the index of its replica and its `seq`. Each list starts with its length.
//!
//! Invariant: these are the bytes that the codec writes for `PackedVectors`. That type allocates a
//! list for each partition, which is too slow for a token that comes with every request.

use bincode::config::standard;
use grapevine_crdt::raw::{Dot, ReplicaId, Seq};

use super::PartitionId;

/// Appends `writes`, which must be sorted, to `bytes`.
pub(super) fn encode(writes: &[(PartitionId, Dot)], bytes: &mut Vec<u8>) {
    let mut replicas: Vec<ReplicaId> = Vec::new();
    for (_, dot) in writes {
        if let Err(index) = replicas.binary_search(&dot.replica) {
            replicas.insert(index, dot.replica);
        }
    }
    write_varint(replicas.len() as u64, bytes);
    for replica in &replicas {
        bytes.extend_from_slice(replica.as_bytes());
    }
    let partitions = || writes.chunk_by(|one, next| one.0 == next.0);
    write_varint(partitions().count() as u64, bytes);
    for entries in partitions() {
        bytes.push(entries[0].0.get());
        write_varint(entries.len() as u64, bytes);
        for (_, dot) in entries {
            let index = replicas.partition_point(|replica| *replica < dot.replica);
            write_varint(index as u64, bytes);
            write_varint(dot.seq.get(), bytes);
        }
    }
}

/// Calls `visit` for each write at the start of `bytes`, and returns the remaining bytes. `None` if
/// the bytes are malformed. A forged length allocates nothing, and fails at the end of the input.
pub(super) fn decode(mut bytes: &[u8], mut visit: impl FnMut(PartitionId, Dot)) -> Option<&[u8]> {
    let replicas = (0..read_varint(&mut bytes)?)
        .map(|_| read_array(&mut bytes).map(ReplicaId::from_bytes))
        .collect::<Option<Vec<_>>>()?;
    let mut previous = None;
    for _ in 0..read_varint(&mut bytes)? {
        let [partition] = read_array::<1>(&mut bytes)?;
        if previous >= Some(partition) {
            return None;
        }
        previous = Some(partition);
        for _ in 0..read_varint(&mut bytes)? {
            let index = usize::try_from(read_varint(&mut bytes)?).ok()?;
            let dot = Dot::new(*replicas.get(index)?, Seq::new(read_varint(&mut bytes)?));
            visit(PartitionId::new(partition), dot);
        }
    }
    Some(bytes)
}

fn write_varint(number: u64, bytes: &mut Vec<u8>) {
    bincode::encode_into_std_write(number, bytes, standard()).expect("a vector takes any bytes");
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (number, length) = bincode::decode_from_slice(bytes, standard()).ok()?;
    *bytes = &bytes[length..];
    Some(number)
}

fn read_array<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (array, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*array)
}

#[cfg(test)]
mod tests {
    use grapevine_util::codec;

    use super::*;
    use crate::session::token_text::PackedVectors;

    type Writes = Vec<(PartitionId, Dot)>;

    /// Returns writes with the limits of each varint width, and their bytes from the codec.
    fn example() -> (Writes, Vec<u8>) {
        let seqs = [1, 250, 251, 0xffff, 1 << 16, 0xffff_ffff, 1 << 32, u64::MAX];
        let vector = (0..8_u8)
            .zip(seqs)
            .map(|(replica, seq)| (ReplicaId::from_bytes([replica; 16]), Seq::new(seq)));
        let vectors = [(0, 7), (251, 0), (255, 6)]
            .map(|(id, first)| (PartitionId::new(id), vector.clone().skip(first)));
        let packed = PackedVectors::pack(vectors.into_iter());
        let bytes = codec::encode(&packed).expect("the vectors are small");
        (
            decode_with_codec(&bytes).expect("the bytes are valid"),
            bytes,
        )
    }

    fn decode_with_codec(bytes: &[u8]) -> Option<Writes> {
        let packed: PackedVectors = codec::decode(bytes).ok()?;
        let mut writes = Vec::new();
        for (partition, dots) in packed.unpack().ok()? {
            writes.extend(dots.map(|dot| (partition, dot)));
        }
        Some(writes)
    }

    fn decode_all(bytes: &[u8]) -> Option<Writes> {
        let mut writes = Vec::new();
        let rest = decode(bytes, |partition, dot| writes.push((partition, dot)))?;
        rest.is_empty().then_some(writes)
    }

    #[test]
    fn writes_have_the_same_bytes_as_packed_vectors() {
        let (writes, expected) = example();
        let mut bytes = Vec::new();
        encode(&writes, &mut bytes);
        assert_eq!(bytes, expected);
        assert_eq!(decode_all(&bytes), Some(writes));
    }

    #[test]
    fn forged_bytes_have_the_same_result_as_with_the_codec() {
        let (_, bytes) = example();
        for index in 0..bytes.len() {
            assert_eq!(decode_all(&bytes[..index]), None);
            for byte in [0, 1, 8, 250, 251, 252, 253, 254, 255] {
                let mut forged = bytes.clone();
                forged[index] = byte;
                assert_eq!(decode_all(&forged), decode_with_codec(&forged));
            }
        }
    }
}
