//! Computes usage from the stored rows.

use std::ops::ControlFlow;

use grapevine_model::{
    Collection, EntityId, PartitionId, PartitionSet, PrefixRow, Usage, counts_for,
};

use crate::{Rows, StoreError, Table, row_format, rows::try_scan};

/// No UTF-8 text has this byte, so it ends the range of a prefix.
const AFTER_TEXT: u8 = u8::MAX;

/// Returns the usage of a prefix, also in partitions that are being copied or deleted.
pub fn scan_usage(rows: &dyn Rows, prefix: &str) -> Result<Usage, StoreError> {
    let mut total = Usage::default();
    let add = &mut |_: Collection, _: &str, usage: Usage| total += usage;
    visit_usage(rows, PartitionSet::USER, prefix, add)?;
    Ok(total)
}

/// Calls `visit` with the key and the usage of each row of `partitions` that counts for `prefix`.
pub fn visit_usage(
    rows: &dyn Rows,
    partitions: PartitionSet,
    prefix: &str,
    visit: &mut dyn FnMut(Collection, &str, Usage),
) -> Result<(), StoreError> {
    for partition in partitions.iter() {
        visit_entities(rows, partition, prefix, visit)?;
    }
    let from = [&[PrefixRow::TAG], prefix.as_bytes()].concat();
    let to = [&from[..], &[AFTER_TEXT]].concat();
    rows.scan(Table::Search.range(&from, &to), &mut |key, _| {
        if let Some(row) = PrefixRow::read(key)
            && row.prefix.starts_with(prefix)
            && partitions.contains(row.partition)
        {
            visit(PrefixRow::COLLECTION, row.prefix, row.usage);
        }
        ControlFlow::Continue(())
    })
}

fn visit_entities(
    rows: &dyn Rows,
    partition: PartitionId,
    prefix: &str,
    visit: &mut dyn FnMut(Collection, &str, Usage),
) -> Result<(), StoreError> {
    for collection in Collection::ALL {
        if !collection.is_of_users() {
            continue;
        }
        let is_whole = counts_for(prefix, collection, "");
        let start = if is_whole { "" } else { prefix };
        let from = row_format::collection_key(partition, collection, start);
        let to = [&from[..], &[AFTER_TEXT]].concat();
        try_scan(rows, Table::Entities.range(&from, &to), &mut |key, row| {
            let id = row_format::parse_entity_key(key)?;
            let stored = row_format::decode_entity(row)?;
            let usage = Usage::new(&id, &stored.entity, stored.row_bytes);
            visit(collection, id.key(), usage);
            Ok(ControlFlow::Continue(()))
        })?;
        try_scan(rows, Table::History.range(&from, &to), &mut |key, row| {
            let id = row_format::parse_history_key(key)?;
            visit(collection, id.key(), Usage::from_version(&id, row.len()));
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(())
}

/// Calls `visit` with each entity of `partition` that has remembered deletions, and with their size
/// in bytes. It reads only an index.
pub fn visit_deletions(
    rows: &dyn Rows,
    partition: PartitionId,
    visit: &mut dyn FnMut(&EntityId, u64),
) -> Result<(), StoreError> {
    let [from, to] = row_format::keys_after(partition, None);
    try_scan(
        rows,
        Table::Remembered.range(&from, &to),
        &mut |key, row| {
            visit(
                &row_format::parse_entity_key(key)?,
                row_format::parse_bytes_value(row),
            );
            Ok(ControlFlow::Continue(()))
        },
    )
}
