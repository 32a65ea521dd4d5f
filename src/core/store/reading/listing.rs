//! Lists entities in the order of their keys, over all present partitions. This merges their sorted
//! ranges, and reads each only a little further than the page needs.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::ControlFlow,
};

use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, Deletions, EntityId, PartitionId, PartitionSet, Partitioning};
use serde::{Deserialize, Serialize};

use crate::{
    RowRange, Rows, StoreError, Table, break_if, break_on_error, require_intact, row_format,
    rows::Order,
};

/// The entities to list.
#[derive(Clone, Debug)]
pub struct Listing<'a> {
    /// Only entities of this collection. A listing never spans two collections.
    pub collection: Collection,
    /// Only keys that start with this prefix.
    pub prefix: &'a str,
    /// Only keys that follow this one.
    pub after: Option<&'a str>,
    /// Only such entities.
    pub listed: Listed,
}

/// The entities that a [`Listing`] has among those with its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Listed {
    /// All, hidden ones too.
    Stored,
    /// The visible ones. A few of the hidden ones come too, usually as empty entities, so that a
    /// page can end in a long run of deletions.
    Visible,
    /// Those that may have conflicts. The model of the collection decides whether they really have.
    Conflicting,
}

impl<'a> Listing<'a> {
    /// Lists the keys of `collection` that start with `prefix` and are greater than `after`.
    #[must_use]
    pub const fn new(collection: Collection, prefix: &'a str, after: Option<&'a str>) -> Self {
        Self {
            collection,
            prefix,
            after,
            listed: Listed::Stored,
        }
    }

    /// Returns the listing of the same keys, with only the `listed` entities.
    #[must_use]
    pub const fn only(&self, listed: Listed) -> Self {
        Self { listed, ..*self }
    }
}

/// A seek costs as much as many rows. But a short page needs only a row or two of each partition, so
/// its first scan reads this many, and each further one four times as many.
const FIRST_SCAN_ROWS: usize = 2;
const MAX_SCAN_ROWS: usize = 64;
/// A scan ends when it has copied this many bytes, because those of 256 partitions wait in memory.
const MAX_SCAN_BYTES: usize = 16 * 1_024;
/// A larger row is not copied, but read again in its turn.
const MAX_COPIED_BYTES: usize = 4 * 1_024;

/// The row of an entity that waits for its turn.
enum Row {
    Copied(Vec<u8>),
    Unread,
    Hidden,
}

/// The part of a listing in one partition.
struct PartitionScan {
    partition: PartitionId,
    ahead: VecDeque<(EntityId, Row)>,
    /// The number of rows that the next scan reads; 0 if there are no more.
    next_rows: usize,
}

impl PartitionScan {
    /// Returns the next entity. `after` is the key of the one before.
    fn next(
        &mut self,
        rows: &dyn Rows,
        listing: &Listing<'_>,
        order: Order,
        after: Option<&str>,
    ) -> Result<Option<(EntityId, Row)>, StoreError> {
        if self.ahead.is_empty() && self.next_rows > 0 {
            self.read_ahead(rows, &Listing { after, ..*listing }, order)?;
        }
        Ok(self.ahead.pop_front())
    }

    fn read_ahead(
        &mut self,
        rows: &dyn Rows,
        listing: &Listing<'_>,
        order: Order,
    ) -> Result<(), StoreError> {
        let collection = listing.collection;
        let table = match listing.listed {
            Listed::Stored | Listed::Visible => Table::Entities,
            Listed::Conflicting => Table::Conflicts,
        };
        // The hash of a hidden entity is 0, and so is that of an entity that is in no digest.
        let skips_hidden =
            listing.listed == Listed::Visible && collection.rules().deletions != Deletions::Local;
        let [from, to] = row_format::prefix_bounds(self.partition, collection, listing.prefix);
        let after = listing
            .after
            .map(|key| row_format::collection_key(self.partition, collection, key));
        let range = match (order, &after) {
            (Order::Ascending, Some(after)) if *after >= from => table.range_after(after, &to),
            (Order::Descending, Some(after)) if *after < to => table.range(&from, after),
            _ => RowRange::new(table, &from, false, &to),
        };
        let max_rows = std::mem::take(&mut self.next_rows);
        if range.ends_before(range.from) {
            return Ok(());
        }
        let mut scanned = 0;
        let mut bytes = 0;
        let mut result = Ok(());
        let visit = &mut |key: &[u8], value: &[u8]| {
            scanned += 1;
            // A scan may pass an empty value instead of a long one.
            let is_entity = table == Table::Entities && !value.is_empty();
            let row = if is_entity && skips_hidden && row_format::is_hidden(value) {
                // The last row of a scan stays, because the next scan begins after it.
                if scanned < max_rows {
                    return ControlFlow::Continue(());
                }
                Row::Hidden
            } else if is_entity && value.len() <= MAX_COPIED_BYTES {
                Row::Copied(value.to_vec())
            } else {
                Row::Unread
            };
            bytes += key.len() + value.len();
            let is_last = scanned == max_rows || bytes >= MAX_SCAN_BYTES;
            if is_last {
                self.next_rows = (max_rows * 4).min(MAX_SCAN_ROWS);
            }
            let flow = row_format::parse_entity_key(key).map(|id| {
                self.ahead.push_back((id, row));
                break_if(is_last)
            });
            break_on_error(flow, &mut result)
        };
        match order {
            Order::Ascending => rows.scan_short(range, visit)?,
            Order::Descending => rows.scan_reversed(range, visit)?,
        }
        result
    }
}

/// Calls `visit` for each entity of `listing` in the order of the keys, until it breaks.
///
/// Cost: one seek per partition, one for every few rows, and one for each visited entity that is
/// large or comes from an index.
pub fn list_entities(
    rows: &dyn Rows,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    list_in(rows, PartitionSet::ALL, Order::Ascending, listing, visit)
}

/// Like [`list_entities`], for some partitions, and in either direction.
pub(crate) fn list_in(
    rows: &dyn Rows,
    partitions: PartitionSet,
    order: Order,
    listing: &Listing<'_>,
    visit: &mut dyn FnMut(EntityId, Entity) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let visit = &mut |id, entity: Option<Entity>| visit(id, entity.unwrap_or_default());
    list_lazily(rows, partitions, order, listing, &|_| true, visit)
}

/// Like [`list_in`], but may pass `None` for a visible entity that the caller does not need.
/// Decoding is most of the work of a listing.
pub(crate) fn list_lazily(
    rows: &dyn Rows,
    partitions: PartitionSet,
    order: Order,
    listing: &Listing<'_>,
    is_needed: &dyn Fn(&EntityId) -> bool,
    visit: &mut dyn FnMut(EntityId, Option<Entity>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    require_intact(rows, |id| {
        id.collection() == listing.collection
            && id.key().starts_with(listing.prefix)
            && partitions.contains(id.partition())
            && listing
                .after
                .is_none_or(|after| order.compare(id.key(), after).is_gt())
    })?;
    let partitions = match listing.collection.rules().partitioning {
        Partitioning::OnePartition(partition) => partitions.intersection(partition.into()),
        Partitioning::Families { .. } | Partitioning::Keys | Partitioning::Prefix => partitions,
    };
    let mut scans = Vec::new();
    // The next entity of each partition, with the index of its scan.
    let mut heads = BTreeMap::<EntityId, (Row, usize)>::new();
    for partition in partitions.intersection(rows.present()).iter() {
        let mut scan = PartitionScan {
            partition,
            ahead: VecDeque::new(),
            next_rows: FIRST_SCAN_ROWS,
        };
        if let Some((id, row)) = scan.next(rows, listing, order, listing.after)? {
            heads.insert(id, (row, scans.len()));
            scans.push(scan);
        }
    }
    while let Some((id, (row, scan))) = match order {
        Order::Ascending => heads.pop_first(),
        Order::Descending => heads.pop_last(),
    } {
        if let Some((next, row)) = scans[scan].next(rows, listing, order, Some(id.key()))? {
            heads.insert(next, (row, scan));
        }
        let entity = match row {
            Row::Copied(row) if !is_needed(&id) && !row_format::is_hidden(&row) => None,
            Row::Copied(row) => Some(row_format::decode_entity(&row)?.entity),
            Row::Unread => {
                match rows.stored_entity(&row_format::entity_key(id.partition(), &id))? {
                    Some(stored) => Some(stored.entity),
                    None => continue,
                }
            }
            Row::Hidden => Some(Entity::default()),
        };
        if visit(id, entity).is_break() {
            break;
        }
    }
    Ok(())
}
