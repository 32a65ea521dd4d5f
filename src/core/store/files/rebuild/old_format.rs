//! Reads the `data.redb` of versions 0.2.0 and 0.3.0. It has no checksums, and a table for each
//! kind of state.

use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, StorageError, TableDefinition,
    TableHandle,
};

use crate::{
    StoreError, Table,
    files::{
        checked_table::{Definition, ReadOnlyTable},
        long_values::piece_key,
        state_table::{RowKind, StateRows},
    },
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
