//! Reads the `data.redb` of versions 0.2.0 and 0.3.0. It has no checksums, and a table for each
//! kind of state.

use grapevine_model::{EntityId, short_hash};
use grapevine_util::codec;
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, StorageError, TableDefinition,
    TableHandle,
};

use crate::{
    StoreError, Table,
    entity_row::is_compared,
    files::{
        checked_table::{Definition, ReadOnlyTable},
        long_values::piece_key,
        state_table::{RowKind, StateRows},
    },
    layout,
};

const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta_v1");
const STATE_TABLES: [(&str, RowKind); 5] = [
    ("partitions_v4", RowKind::Partition),
    ("vectors_v1", RowKind::RecentEntry),
    ("settled_v1", RowKind::SettledVector),
    ("frontiers_v1", RowKind::Frontier),
    ("replicas_v1", RowKind::Replica),
];

pub(crate) fn is_old_format(database: &Database) -> Result<bool, StoreError> {
    let transaction = database.begin_read()?;
    Ok(transaction
        .list_tables()?
        .any(|table| table.name() == META.name()))
}

pub(super) fn read_state(transaction: &ReadTransaction) -> Result<StateRows, StoreError> {
    let mut rows = StateRows::default();
    for entry in transaction.open_table(META)?.iter()? {
        let (name, value) = entry?;
        let key = RowKind::Meta.key(name.value().as_bytes());
        rows.0.insert(key, value.value().to_vec());
    }
    for (table, kind) in STATE_TABLES {
        for entry in transaction.open_table(Definition::new(table))?.iter()? {
            let (key, value) = entry?;
            rows.0.insert(kind.key(key.value()), value.value().to_vec());
        }
    }
    Ok(rows)
}

pub(super) fn read_long_value(
    pieces: &ReadOnlyTable,
    table: Table,
    row: &[u8],
) -> Result<Vec<u8>, StorageError> {
    let mut value = Vec::new();
    let mut number = 0;
    while let Some(piece) = pieces.get(piece_key(table, row, number).as_slice())? {
        value.extend_from_slice(piece.value());
        number += 1;
    }
    Ok(value)
}

/// Returns true if the row of an entity can be read, and its cells match its hash. These versions
/// hashed all cells together.
pub(super) fn matches_hash(key: &[u8], row: &[u8]) -> bool {
    let (Ok(id), Ok(stored)) = (layout::parse_entity_key(key), layout::decode_entity(row)) else {
        return false;
    };
    let hash = codec::encode(&(&id, stored.entity.fence())).and_then(|mut input| {
        let head_bytes = input.len();
        for cell in stored.entity.digested().filter(|_| is_compared(&id)) {
            codec::encode_into(&cell, &mut input)?;
        }
        Ok(if input.len() > head_bytes {
            short_hash(&input)
        } else {
            0
        })
    });
    let is_in_its_partition =
        EntityId::new(id.collection(), id.key()).is_ok_and(|named| named == id);
    is_in_its_partition && hash.is_ok_and(|hash| hash == stored.hash)
}
