//! Counts the stored entities of each collection and their bytes, page by page.

use std::{
    collections::BTreeMap,
    ops::{AddAssign, ControlFlow},
};

use grapevine_model::{Collection, EntityId, PartitionId};

use crate::{Rows, StoreError, Table, row_format};

/// The counts of one collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntityCounts {
    /// Entities that readers see.
    pub visible: u64,
    /// Entities that are removed or have no content, but still have stored cells.
    pub hidden: u64,
    /// The bytes of their rows, including keys.
    pub bytes: u64,
}

impl AddAssign for EntityCounts {
    fn add_assign(&mut self, more: Self) {
        self.visible += more.visible;
        self.hidden += more.hidden;
        self.bytes += more.bytes;
    }
}

/// One page of a count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CensusPage {
    /// The counts of the page for each collection.
    pub counts: BTreeMap<Collection, EntityCounts>,
    /// The start of the next page; `None` at the end of the partition.
    pub next: Option<EntityId>,
}

/// Counts the first `limit` entities of `partition` after `after`. An unreadable row counts too, by
/// its key and its length.
// `benches/system/instructions.py` finds this function by its name.
#[inline(never)]
pub fn count_entities(
    rows: &dyn Rows,
    partition: PartitionId,
    after: Option<&EntityId>,
    limit: usize,
) -> Result<CensusPage, StoreError> {
    let [from, end] = row_format::keys_after(partition, after);
    let mut page = CensusPage::default();
    let mut last = None;
    let mut read = 0;
    rows.scan(Table::Entities.range_after(&from, &end), &mut |key, row| {
        if last.is_some() {
            page.next = last.take();
            return ControlFlow::Break(());
        }
        let Some(collection) = row_format::collection_of(key) else {
            return ControlFlow::Continue(());
        };
        read += 1;
        let hidden = u64::from(row_format::is_hidden(row));
        *page.counts.entry(collection).or_default() += EntityCounts {
            visible: 1 - hidden,
            hidden,
            bytes: u64::try_from(key.len() + row.len()).unwrap_or(u64::MAX),
        };
        if read >= limit {
            last = row_format::parse_entity_key(key).ok();
        }
        ControlFlow::Continue(())
    })?;
    Ok(page)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::MemoryRows;

    #[test]
    fn pages_of_any_size_count_the_same() {
        let mut rows = MemoryRows::default();
        let partition = EntityId::new(Collection::Kv, "a").expect("a valid key");
        let partition = partition.partition();
        let ids = (0..50_000)
            .map(|number| EntityId::new(Collection::Kv, number.to_string()).expect("a valid key"))
            .filter(|id| id.partition() == partition);
        let ids: Vec<EntityId> = ids.collect();
        for (number, id) in ids.iter().enumerate() {
            let hash = u128::from(!number.is_multiple_of(3));
            let mut row = vec![1];
            row.extend_from_slice(&hash.to_be_bytes());
            let key = row_format::entity_key(partition, id);
            rows.apply([(
                (Table::Entities, key),
                Some(crate::RowValue::Bytes(Bytes::from(row))),
            )]);
        }
        let mut counts = Vec::new();
        for limit in [1, 7, 100_000] {
            let mut total = EntityCounts::default();
            let mut after = None;
            loop {
                let page = count_entities(&rows, partition, after.as_ref(), limit)
                    .expect("rows in memory can be read");
                total += page
                    .counts
                    .get(&Collection::Kv)
                    .copied()
                    .unwrap_or_default();
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
            counts.push(total);
        }
        assert_eq!(counts[0].visible + counts[0].hidden, ids.len() as u64);
        assert!(counts[0].hidden > 10 && counts[0].bytes > 0);
        assert_eq!(counts, vec![counts[0]; 3]);
    }
}
