//! Lists entities in the order of their keys, over all present partitions. This merges their sorted
//! ranges, and reads each only as far as the page needs.

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionSet, Partitioning};

use crate::{RowRange, Rows, StoreError, Table, require_intact, row_format, rows::Order};

/// The entities to list.
#[derive(Clone, Debug)]
pub struct Listing<'a> {
    /// Only entities of this collection. A listing never spans two collections.
    pub collection: Collection,
    /// Only keys that start with this prefix.
    pub prefix: &'a str,
    /// Only keys that follow this one.
    pub after: Option<&'a str>,
}

impl<'a> Listing<'a> {
    /// Lists the keys of `collection` that start with `prefix` and are greater than `after`.
    #[must_use]
    pub const fn new(collection: Collection, prefix: &'a str, after: Option<&'a str>) -> Self {
        Self {
            collection,
            prefix,
            after,
        }
    }
}

/// The maximum size in bytes of a row that is kept in memory while it waits for its turn. A larger
/// row is read again, so that the merge never holds 256 large rows at once.
const MAX_HEAD_BYTES: usize = 4 * 1_024;

/// Calls `visit` for each stored entity of `listing`, hidden ones too, in the order of the keys,
/// until it breaks.
///
/// Cost: one seek per partition, and one per visited entity, or two for a large one.
pub fn list_entities(
    rows: &dyn Rows,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    list_indexed(
        rows,
        Table::Entities,
        PartitionSet::ALL,
        Order::Ascending,
        listing,
        visit,
    )
}

/// Like [`list_entities`], but only for the entities with a row in `table`, whose keys are entity
/// keys. An index costs two seeks per visited entity.
pub(crate) fn list_indexed(
    rows: &dyn Rows,
    table: Table,
    partitions: PartitionSet,
    order: Order,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    require_intact(rows, |id| {
        id.collection() == listing.collection
            && id.key().starts_with(listing.prefix)
            && partitions.contains(id.partition())
            && listing
                .after
                .is_none_or(|after| order.compare(id.key(), after).is_gt())
    })?;
    // Returns the next entity of a partition, with its row unless that must be read later.
    let head = |partition, after: Option<&str>| {
        let row_key = |key: &str| row_format::collection_key(partition, listing.collection, key);
        let mut first = None;
        let visit_row = &mut |key: &[u8], row: &[u8]| {
            let is_read = table == Table::Entities && (1..=MAX_HEAD_BYTES).contains(&row.len());
            let row = is_read.then(|| Bytes::copy_from_slice(row));
            first = Some(row_format::parse_entity_key(key).map(|id| (id, row)));
            ControlFlow::Break(())
        };
        match order {
            Order::Ascending => {
                let after = after.filter(|after| *after >= listing.prefix);
                let from = row_key(after.unwrap_or(listing.prefix));
                let end = row_format::partition_end(partition);
                rows.scan_short(
                    RowRange::new(table, &from, after.is_some(), &end),
                    visit_row,
                )?;
            }
            Order::Descending => {
                let from = row_key(listing.prefix);
                let prefix_end = [&from[..], &[u8::MAX]].concat();
                let end = after.map(row_key).filter(|end| *end < prefix_end);
                let end = end.unwrap_or(prefix_end);
                rows.scan_reversed(RowRange::new(table, &from, false, &end), visit_row)?;
            }
        }
        Ok::<_, StoreError>(first.transpose()?.filter(|(id, _)| {
            id.collection() == listing.collection && id.key().starts_with(listing.prefix)
        }))
    };
    let partitions = match listing.collection.rules().partitioning {
        Partitioning::OnePartition(partition) => partitions.intersection(partition.into()),
        Partitioning::Families { .. } | Partitioning::Keys | Partitioning::Prefix => partitions,
    };
    let mut heads = BTreeMap::<EntityId, Option<Bytes>>::new();
    for partition in partitions.intersection(rows.present()).iter() {
        heads.extend(head(partition, listing.after)?);
    }
    while let Some((id, row)) = match order {
        Order::Ascending => heads.pop_first(),
        Order::Descending => heads.pop_last(),
    } {
        heads.extend(head(id.partition(), Some(id.key()))?);
        let stored = match row {
            Some(row) => Some(row_format::decode_entity(&row)?),
            None => rows.stored_entity(&row_format::entity_key(id.partition(), &id))?,
        };
        if stored.is_some_and(|stored| visit(id, stored.entity).is_break()) {
            break;
        }
    }
    Ok(())
}
