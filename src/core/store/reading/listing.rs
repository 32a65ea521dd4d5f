//! Lists entities in the order of their keys, over all present partitions. This merges their sorted
//! ranges, and reads each only as far as the page needs.

use std::{cmp::Reverse, collections::BinaryHeap, ops::ControlFlow};

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionId, Partitioning};

use crate::{Rows, StoreError, Table, layout};

/// The entities to list.
#[derive(Clone, Debug)]
pub struct Listing<'a> {
    /// The collection.
    pub collection: Collection,
    /// Only keys that start with this prefix.
    pub prefix: &'a str,
    /// Only keys that are greater than this one.
    pub after: Option<&'a str>,
}

/// Calls `visit` for each entity of `listing` with an attribute that stores a conflict, in the
/// order of the keys, until it breaks.
///
/// Cost: one seek per partition, and two per entity visited.
pub(crate) fn list_conflicting<R: Rows + ?Sized>(
    rows: &R,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    list_rows(
        rows,
        Table::Conflicts,
        listing,
        &mut |id, partition, _row| {
            let key = layout::entity_key(partition, &id);
            let Some(row) = rows.get(Table::Entities, &key)? else {
                return Ok(ControlFlow::Continue(()));
            };
            Ok(visit(id, layout::decode_entity(&row)?.entity))
        },
    )
}

/// The maximum size in bytes of a row that is kept in memory while it waits for its turn. A larger
/// row is read again, so that the merge never holds 256 large rows at once.
const MAX_HEAD_BYTES: usize = 4 * 1_024;

/// Calls `visit` for each stored entity of `listing`, hidden ones too, in the order of the keys,
/// until it breaks.
///
/// Cost: one seek per partition, and one per visited entity, or two for a large one.
pub fn list_entities<R: Rows + ?Sized>(
    rows: &R,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    list_rows(rows, Table::Entities, listing, &mut |id, partition, row| {
        let read;
        let row = if let Some(row) = row {
            row
        } else {
            read = rows.get(Table::Entities, &layout::entity_key(partition, &id))?;
            read.as_deref().unwrap_or_default()
        };
        Ok(visit(id, layout::decode_entity(row)?.entity))
    })
}

type VisitRow<'a> =
    dyn FnMut(EntityId, PartitionId, Option<&[u8]>) -> Result<ControlFlow<()>, StoreError> + 'a;

/// Calls `visit` for the rows of a table whose keys are entity keys, in the order of the entities'
/// own keys. It passes `None` instead of a large row.
fn list_rows<R: Rows + ?Sized>(
    rows: &R,
    table: Table,
    listing: &Listing<'_>,
    visit: &mut VisitRow<'_>,
) -> Result<(), StoreError> {
    let mut heads = BinaryHeap::new();
    let partitions = match listing.collection.rules().partitioning {
        Partitioning::OnePartition(partition) => partition.get()..=partition.get(),
        Partitioning::Groups { .. } | Partitioning::Keys | Partitioning::Prefix => 0..=u8::MAX,
    };
    let (partitions, present) = (partitions.map(PartitionId::new), rows.present());
    for partition in partitions.filter(|partition| present.contains(*partition)) {
        let after = listing.after.filter(|after| *after >= listing.prefix);
        let from = after.unwrap_or(listing.prefix);
        let from = layout::collection_key(partition, listing.collection, from);
        push_next(
            rows,
            table,
            listing,
            partition,
            &from,
            after.is_some(),
            &mut heads,
        )?;
    }
    while let Some(Reverse((id, partition, row))) = heads.pop() {
        let from = layout::entity_key(partition, &id);
        push_next(rows, table, listing, partition, &from, true, &mut heads)?;
        if visit(id, partition, row.as_deref())?.is_break() {
            break;
        }
    }
    Ok(())
}

type Heads = BinaryHeap<Reverse<(EntityId, PartitionId, Option<Bytes>)>>;

fn push_next<R: Rows + ?Sized>(
    rows: &R,
    table: Table,
    listing: &Listing<'_>,
    partition: PartitionId,
    from: &[u8],
    exclusive: bool,
    heads: &mut Heads,
) -> Result<(), StoreError> {
    let mut head = None;
    let end = layout::partition_end(partition);
    rows.scan_short(table, from, exclusive, &end, &mut |key, row| {
        let is_read = (1..=MAX_HEAD_BYTES).contains(&row.len());
        let row = is_read.then(|| Bytes::copy_from_slice(row));
        head = Some((layout::parse_entity_key(key), row));
        ControlFlow::Break(())
    })?;
    if let Some((id, row)) = head {
        let id = id?;
        if id.collection() == listing.collection && id.key().starts_with(listing.prefix) {
            heads.push(Reverse((id, partition, row)));
        }
    }
    Ok(())
}
