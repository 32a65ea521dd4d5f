//! Lists the entities of one partition, for collections with keys such as `family/…`, and the sizes
//! of families. All entities of a family are in the same partition.

use std::{cmp::Reverse, collections::BinaryHeap, ops::ControlFlow};

use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, FamilySize, PartitionId, Partitioning};

use crate::{
    RowRange, Rows, StoreError, Table, Visit, break_on_error, row_format,
    rows::{require, require_intact, require_intact_range, require_intact_row},
};

/// The encoded row of an entity.
#[derive(Clone, Copy, Debug)]
pub struct EntityRow<'a>(&'a [u8]);

impl EntityRow<'_> {
    /// Returns true if the entity is hidden. This reads only the hash, not the cells.
    #[must_use]
    pub fn is_hidden(self) -> bool {
        row_format::is_hidden(self.0)
    }

    /// Decodes the entity.
    pub fn read(self) -> Result<Entity, StoreError> {
        row_format::decode_entity(self.0).map(|stored| stored.entity)
    }
}

/// The entities to list: keys of one partition from `from` to `to`.
#[derive(Clone, Debug)]
pub struct Range<'a> {
    /// The only partition that is read. Keys of the range in other partitions are not listed.
    pub partition: PartitionId,
    /// The collection that `from` and `to` are keys of.
    pub collection: Collection,
    /// The first key.
    pub from: &'a str,
    /// Whether the list leaves out `from` itself.
    pub exclusive: bool,
    /// The end of the keys, exclusive.
    pub to: &'a str,
}

impl<'a> Range<'a> {
    /// Returns the range `from <= key < to` in the collection and the partition of `member`.
    #[must_use]
    pub const fn in_family_of(member: &EntityId, from: &'a str, to: &'a str) -> Self {
        Self {
            partition: member.partition(),
            collection: member.collection(),
            from,
            exclusive: false,
            to,
        }
    }
}

/// Calls `visit` for each stored entity in `range`, hidden ones too, in the order of their keys,
/// until it breaks.
pub fn list_range(
    rows: &dyn Rows,
    range: &Range<'_>,
    visit: &mut VisitEntityRow<'_>,
) -> Result<(), StoreError> {
    scan_range(rows, range, visit, |keys, visit| rows.scan(keys, visit))
}

/// Like [`list_range`], in descending order.
pub fn list_range_reversed(
    rows: &dyn Rows,
    range: &Range<'_>,
    visit: &mut VisitEntityRow<'_>,
) -> Result<(), StoreError> {
    scan_range(rows, range, visit, |keys, visit| {
        rows.scan_reversed(keys, visit)
    })
}

/// Called with an entity and its row. Breaks to end the list.
type VisitEntityRow<'a> = dyn FnMut(EntityId, EntityRow<'_>) -> ControlFlow<()> + 'a;

/// Runs `scan` over the rows of `range` and calls `visit` for each entity.
fn scan_range(
    rows: &dyn Rows,
    range: &Range<'_>,
    visit: &mut VisitEntityRow<'_>,
    scan: impl FnOnce(RowRange<'_>, &mut Visit<'_>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let from = row_format::collection_key(range.partition, range.collection, range.from);
    let to = row_format::collection_key(range.partition, range.collection, range.to);
    let keys = RowRange::new(Table::Entities, &from, range.exclusive, &to);
    require(rows, range.partition)?;
    require_intact_range(rows, keys)?;
    let mut result = Ok(());
    scan(keys, &mut |key, row| {
        let flow = row_format::parse_entity_key(key).map(|id| visit(id, EntityRow(row)));
        break_on_error(flow, &mut result)
    })?;
    result
}

/// Calls `visit` for each family of `collection` after the family `after`, with its partition,
/// until it breaks. Only families whose keys all begin with `prefix` count. The families are sorted
/// by their names with the separator at the end. If the collection counts its families, the emptied
/// ones are left out.
///
/// Cost: one seek per partition, and one per visited family.
pub fn list_families(
    rows: &dyn Rows,
    collection: Collection,
    prefix: &str,
    after: Option<&str>,
    visit: &mut dyn FnMut(&str, PartitionId) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let Partitioning::Families { separator, .. } = collection.rules().partitioning else {
        return Ok(());
    };
    let end_of_family = |family: &str| format!("{family}{}", after_separator(separator));
    let begin = after.map_or_default(end_of_family);
    let begin = begin.max(prefix.to_owned());
    require_intact(rows, |id| {
        id.collection() == collection && id.key().starts_with(prefix) && id.key() >= begin.as_str()
    })?;
    let mut heads = BinaryHeap::new();
    let first = |partition, from: &str| first_key(rows, collection, partition, from);
    for partition in rows.present().iter() {
        if let Some(key) = first(partition, &begin)? {
            heads.push(Reverse((key, partition)));
        }
    }
    while let Some(Reverse((key, partition))) = heads.pop() {
        let next = match key.split_once(separator) {
            Some((family, _)) => {
                let has_prefix = format!("{family}{separator}").starts_with(prefix);
                if !has_prefix || visit(family, partition).is_break() {
                    break;
                }
                end_of_family(family)
            }
            // No node creates such a key, but a peer may send one.
            None => format!("{key}\0"),
        };
        if let Some(key) = first(partition, &next)? {
            heads.push(Reverse((key, partition)));
        }
    }
    Ok(())
}

/// Returns the character after a separator. A family name with this character at its end is greater
/// than all keys of the family, and not greater than a key of the next family.
fn after_separator(separator: char) -> char {
    char::from_u32(u32::from(separator) + 1).expect("a separator is an ASCII character")
}

/// Returns the size of the family with the name `family`, if the collection counts its families.
pub fn family_size(
    rows: &dyn Rows,
    partition: PartitionId,
    collection: Collection,
    family: &str,
) -> Result<FamilySize, StoreError> {
    require(rows, partition)?;
    let key = row_format::collection_key(partition, collection, family);
    require_intact_row(rows, &key)?;
    let row = rows.get(Table::Sizes, &key)?;
    Ok(row.map_or_else(FamilySize::default, |row| {
        row_format::parse_size_value(&row)
    }))
}

/// Returns the first key of a partition from `from` on. In a collection that counts its families, it
/// returns the name and the separator of the first one that has a size.
fn first_key(
    rows: &dyn Rows,
    collection: Collection,
    partition: PartitionId,
    from: &str,
) -> Result<Option<String>, StoreError> {
    let (table, from, suffix) = match collection.rules().partitioning {
        Partitioning::Families {
            separator,
            are_counted: true,
        } => {
            let family = from.split_once(separator).map_or(from, |(name, _)| name);
            (Table::Sizes, family, separator.to_string())
        }
        _ => (Table::Entities, from, String::new()),
    };
    let start = row_format::collection_key(partition, collection, from);
    let [_, end] = row_format::prefix_bounds(partition, collection, "");
    let mut first = None;
    rows.scan_short(table.range(&start, &end), &mut |key, _row| {
        first = Some(row_format::parse_entity_key(key));
        ControlFlow::Break(())
    })?;
    Ok(first.transpose()?.map(|id| id.key().to_owned() + &suffix))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::MemoryRows;

    #[test]
    fn families_are_listed_once_and_in_one_order_over_all_partitions() {
        let names = ["a", "a!", "a0", "b", "ab", "é", "z"];
        let mut rows = MemoryRows::default();
        for name in names {
            for rest in ["!", "0", "f", "~"] {
                let id = EntityId::new(Collection::Topics, format!("{name}/{rest}"))
                    .expect("a valid key");
                let key = row_format::entity_key(id.partition(), &id);
                rows.apply([(
                    (Table::Entities, key),
                    Some(crate::RowValue::Bytes(Bytes::from_static(&[1]))),
                )]);
            }
        }
        let list_of = |prefix: &str, after: Option<&str>| {
            let mut found = Vec::new();
            list_families(&rows, Collection::Topics, prefix, after, &mut |name, _| {
                found.push(name.to_owned());
                ControlFlow::Continue(())
            })
            .expect("rows in memory can be read");
            found
        };
        let list = |after: Option<&str>| list_of("", after);
        assert_eq!(list_of("a", None), ["a!", "a", "a0", "ab"]);
        assert_eq!(list_of("a", Some("a")), ["a0", "ab"]);
        assert_eq!(list_of("a/", None), ["a"]);
        assert_eq!(list_of("a/f", None), [""; 0]);
        let all = list(None);
        assert_eq!(all, ["a!", "a", "a0", "ab", "b", "z", "é"]);
        for (index, name) in all.iter().enumerate() {
            assert_eq!(list(Some(name)), all[index + 1..], "after {name}");
        }
    }
}
