//! The data on disk: rows of entities, commits of the write-ahead log, and their parts.

use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_model::{Collection, CommitRecord, EntityCells, EntityId};
use grapevine_store::{MemoryRows, RowValue, Table, WalEntry, entity_hash, read_entity};
use grapevine_util::codec;
use serde::{Serialize, de::DeserializeOwned};

pub(super) fn run(bytes: &[u8]) {
    commit(bytes);
    round_trips::<Entity>(bytes);
    round_trips::<EntityCells>(bytes);
    round_trips::<CommitRecord>(bytes);
    round_trips::<VersionVector>(bytes);
    entity(bytes);
}

/// Checks that a decoded value stays the same after encoding and decoding.
fn round_trips<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(bytes: &[u8]) {
    let Ok(value) = codec::decode::<T>(bytes) else {
        return;
    };
    let written = codec::encode(&value).expect("a decoded value can be encoded");
    let again: T = codec::decode(&written).expect("an encoded value can be decoded");
    assert_eq!(value, again);
}

/// Like [`round_trips`], for a commit of any release.
fn commit(bytes: &[u8]) {
    let Ok(commit) = WalEntry::decode(bytes) else {
        return;
    };
    let mut written = Vec::new();
    commit
        .encode_into(&mut written)
        .expect("a decoded commit can be encoded");
    let again = WalEntry::decode(&written).expect("an encoded commit can be decoded");
    assert_eq!(commit, again);
}

/// Reads any bytes as the row of an entity.
fn entity(row: &[u8]) {
    let id = EntityId::new(Collection::Kv, "key").expect("the key is valid");
    let mut key = vec![id.partition().get(), u8::from(Collection::Kv)];
    key.extend_from_slice(b"key");
    let mut rows = MemoryRows::default();
    rows.apply([(
        (Table::Entities, key),
        Some(RowValue::Bytes(row.to_vec().into())),
    )]);
    if let Ok(Some(entity)) = read_entity(&rows, &id) {
        let _visible = entity.is_visible();
        // LZ4 expands a byte to at most 255.
        assert!(entity.dots().len() <= 255 * row.len());
        entity_hash(&id, &entity).expect("a decoded value can be encoded");
    }
}
