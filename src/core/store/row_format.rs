//! The encoding of rows. Keys sort in the order in which they are read, and values begin with a
//! format byte.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use bytes::Bytes;
use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use grapevine_model::{
    Collection, EntityId, FamilySize, Generations, PartitionId, Partitioning, generations,
};
use grapevine_util::codec;
use serde::de::DeserializeOwned;

pub(crate) use crate::entity_row::{decode_entity, is_hidden, plain_length, stored_hash};
use crate::{StoreError, StoredEntity, Table};

const LOG_FORMAT: u8 = 1;
const INDEX_FORMAT: u8 = 1;
const HISTORY_FORMAT: u8 = 1;

const TIME_BYTES: usize = 8;

/// Encodes the key (partition, collection, key).
pub(super) fn entity_key(partition: PartitionId, id: &EntityId) -> Vec<u8> {
    collection_key(partition, id.collection(), id.key())
}

/// Encodes the key (partition, collection, key). `key` can be any text, because scans use the
/// result as a bound.
pub(super) fn collection_key(partition: PartitionId, collection: Collection, key: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 + key.len());
    bytes.extend([partition.get(), collection.into()]);
    bytes.extend_from_slice(key.as_bytes());
    bytes
}

/// Returns the bounds of the entity keys that begin with `prefix`. UTF-8 has no byte 255.
pub(super) fn prefix_bounds(
    partition: PartitionId,
    collection: Collection,
    prefix: &str,
) -> [Vec<u8>; 2] {
    let from = collection_key(partition, collection, prefix);
    let to = [from.as_slice(), &[u8::MAX]].concat();
    [from, to]
}

/// Returns the key of the size of the family that an entity belongs to, if the collection counts
/// its families.
pub(super) fn size_key(partition: PartitionId, id: &EntityId) -> Option<Vec<u8>> {
    let Partitioning::Families {
        separator,
        are_counted: true,
    } = id.collection().rules().partitioning
    else {
        return None;
    };
    let (family, _) = id.key().split_once(separator)?;
    Some(collection_key(partition, id.collection(), family))
}

/// Returns the generations under which an entity with this hash counts in the size of its family.
pub(super) fn counted_generations(id: &EntityId, hash: u128, entity: &Entity) -> Generations {
    let partitioning = id.collection().rules().partitioning;
    let is_counted = matches!(
        partitioning,
        Partitioning::Families {
            are_counted: true,
            ..
        }
    );
    // The hash of a hidden entity is 0.
    if is_counted && hash != 0 {
        generations(entity)
    } else {
        Generations::new()
    }
}

/// Counts a stored entity in `sizes`, which has the sizes of families by their keys.
pub(super) fn count_in(
    sizes: &mut BTreeMap<Vec<u8>, FamilySize>,
    id: &EntityId,
    stored: &StoredEntity,
) {
    let generations = counted_generations(id, stored.hash, &stored.entity);
    if let Some(key) = size_key(id.partition(), id).filter(|_| !generations.is_empty()) {
        sizes.entry(key).or_default().add(id.key(), generations);
    }
}

/// Encodes the size of a family. An empty family has no row.
pub(super) fn size_value(size: &FamilySize) -> Result<Option<Bytes>, StoreError> {
    let row = (!size.is_empty()).then(|| codec::encode_versioned(INDEX_FORMAT, size));
    Ok(row.transpose()?.map(Bytes::from))
}

/// Decodes a value of [`size_value`]; an empty family for anything else.
pub(super) fn parse_size_value(row: &[u8]) -> FamilySize {
    codec::decode_versioned(INDEX_FORMAT, row).unwrap_or_default()
}

/// Returns the collection in the key of an entity.
pub(super) fn collection_of(key: &[u8]) -> Option<Collection> {
    Collection::try_from(*key.get(1)?).ok()
}

pub(super) fn parse_entity_key(bytes: &[u8]) -> Result<EntityId, StoreError> {
    let malformed = || StoreError::Key(Table::Entities.name());
    let (partition, name) = bytes.split_first().ok_or_else(malformed)?;
    parse_name(PartitionId::new(*partition), name)
}

/// Parses the collection and the key of an entity.
fn parse_name(partition: PartitionId, bytes: &[u8]) -> Result<EntityId, StoreError> {
    let malformed = || StoreError::Key(Table::Entities.name());
    let (collection, key) = bytes.split_first().ok_or_else(malformed)?;
    let collection = Collection::try_from(*collection).map_err(|_| malformed())?;
    let key = core::str::from_utf8(key).map_err(|_| malformed())?;
    EntityId::in_partition(partition, collection, key).map_err(|_| malformed())
}

/// Encodes the key (partition, replica, seq). Such keys sort in the order of the dots.
pub(super) fn log_key(partition: PartitionId, dot: Dot) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(25);
    bytes.push(partition.get());
    bytes.extend_from_slice(dot.replica.as_bytes());
    bytes.extend_from_slice(&dot.seq.get().to_be_bytes());
    bytes
}

/// Returns the exclusive end of a partition's rows. It is empty for the last partition, which means
/// no upper bound.
pub(super) fn partition_end(partition: PartitionId) -> Vec<u8> {
    partition
        .get()
        .checked_add(1)
        .map_or_default(|next| vec![next])
}

/// Returns the bounds of the entity keys of `partition` that follow `after`. Both are exclusive.
pub(super) fn keys_after(partition: PartitionId, after: Option<&EntityId>) -> [Vec<u8>; 2] {
    let from = after.map_or_else(|| vec![partition.get()], |id| entity_key(partition, id));
    [from, partition_end(partition)]
}

pub(super) fn parse_log_key(bytes: &[u8]) -> Result<Dot, StoreError> {
    let malformed = || StoreError::Key(Table::Log.name());
    let rest = bytes.get(1..).ok_or_else(malformed)?;
    let (replica, seq) = rest.split_first_chunk::<16>().ok_or_else(malformed)?;
    let seq: [u8; 8] = seq.try_into().map_err(|_| malformed())?;
    Ok(Dot::new(
        ReplicaId::from_bytes(*replica),
        Seq::new(u64::from_be_bytes(seq)),
    ))
}

pub(super) fn log_value(id: &EntityId) -> Bytes {
    let mut bytes = Vec::with_capacity(2 + id.key().len());
    bytes.extend([LOG_FORMAT, id.collection().into()]);
    bytes.extend_from_slice(id.key().as_bytes());
    bytes.into()
}

pub(super) fn parse_log_value(
    partition: PartitionId,
    bytes: &[u8],
) -> Result<EntityId, StoreError> {
    match bytes.split_first() {
        Some((&LOG_FORMAT, name)) => parse_name(partition, name),
        Some(_) | None => Err(StoreError::Key(Table::Log.name())),
    }
}

/// Encodes the key (entity key, 0, number). No entity key has a zero byte, so the versions of an
/// entity are adjacent.
pub(super) fn history_key(partition: PartitionId, id: &EntityId, number: u64) -> Vec<u8> {
    [&entity_key(partition, id), &[0][..], &number.to_be_bytes()].concat()
}

/// Returns the entity of a version.
pub(super) fn parse_history_key(key: &[u8]) -> Result<EntityId, StoreError> {
    parse_entity_key(&key[..key.len().saturating_sub(1 + size_of::<u64>())])
}

/// Returns the start and the end of the versions of an entity.
pub(super) fn history_range(partition: PartitionId, id: &EntityId) -> [Vec<u8>; 2] {
    let key = entity_key(partition, id);
    [0, 1].map(|last| [&key[..], &[last]].concat())
}

/// Returns the number of a version.
pub(super) fn history_number(key: &[u8]) -> u64 {
    let number = key.last_chunk().copied();
    number.map_or(0, u64::from_be_bytes)
}

/// Encodes a version with an empty time: a format byte, the time, the version.
pub(super) fn version_value(version: &[u8]) -> Bytes {
    [&[HISTORY_FORMAT], &[0; TIME_BYTES][..], version]
        .concat()
        .into()
}

/// Returns the time when this node received the change; zero if it is not written yet.
pub(super) fn history_time(row: &[u8]) -> Timestamp {
    let time = row.get(1..).and_then(<[u8]>::first_chunk).copied();
    time.map_or(Timestamp::ZERO, |time| {
        Timestamp::from_u64(u64::from_be_bytes(time))
    })
}

pub(super) fn with_history_time(row: &[u8], time: Timestamp) -> Bytes {
    let mut row = row.to_vec();
    if let Some(slot) = row.get_mut(1..=TIME_BYTES) {
        slot.copy_from_slice(&time.as_u64().to_be_bytes());
    }
    row.into()
}

pub(super) fn decode_version<V: DeserializeOwned>(
    row: &[u8],
) -> Result<(Timestamp, V), StoreError> {
    let row_error = |source| StoreError::Row {
        table: Table::History.name(),
        source,
    };
    if row.first() != Some(&HISTORY_FORMAT) {
        return Err(StoreError::Key(Table::History.name()));
    }
    let rest = row.get(1 + TIME_BYTES..).unwrap_or_default();
    let version = codec::decode(rest).map_err(row_error)?;
    Ok((history_time(row), version))
}

/// Encodes the key (time, key of a version).
pub(super) fn history_time_key(time: Timestamp, version: &[u8]) -> Vec<u8> {
    [&time.as_u64().to_be_bytes(), version].concat()
}

pub(super) fn parse_history_time(key: &[u8]) -> Option<(Timestamp, Vec<u8>)> {
    let (time, version) = key.split_first_chunk::<TIME_BYTES>()?;
    let time = Timestamp::from_u64(u64::from_be_bytes(*time));
    Some((time, version.to_vec()))
}

/// Returns the length of a value of `table` in the plain encoding. The limits of a commit and of a
/// memtable count this length, because the work and the decoded cells grow with it.
pub(super) fn plain_value_length(table: Table, value: &[u8]) -> usize {
    if table == Table::Entities {
        plain_length(value)
    } else {
        value.len()
    }
}

/// Returns the value of an index row that has all its information in the key.
pub(super) fn index_value() -> Bytes {
    Bytes::from_static(&[INDEX_FORMAT])
}

/// Returns the value of a row that stores a number.
pub(super) fn bytes_value(bytes: u64) -> Bytes {
    [&[INDEX_FORMAT][..], &bytes.to_be_bytes()].concat().into()
}

/// Reads the result of [`bytes_value`].
pub(super) fn parse_bytes_value(row: &[u8]) -> u64 {
    row.last_chunk().copied().map_or(0, u64::from_be_bytes)
}
