//! The rows that a write batch has changed.
//!
//! Most rows of a commit belong to the search index, and its writes rarely read them. So each list
//! of that index collects its changes unsorted, until somebody reads that list.

use std::{cell::OnceCell, collections::BTreeMap, ops::Bound};

use crate::{RowChange, RowRange, RowValue, Table};

/// Rows by key; `None` for a deleted row.
type SortedRows = BTreeMap<Vec<u8>, Option<RowValue>>;

/// A table, and in the search index also the first byte of the keys.
type ListId = (Table, u8);

fn list_id(table: Table, key: &[u8]) -> ListId {
    match key.first() {
        Some(tag) if table == Table::Search => (table, *tag),
        Some(_) | None => (table, 0),
    }
}

#[derive(Default)]
struct List {
    /// The changes before the first read, the oldest first.
    appended: Vec<(Vec<u8>, Option<RowValue>)>,
    /// All changes, from the first read on.
    sorted: OnceCell<SortedRows>,
}

impl List {
    fn sorted(&self) -> &SortedRows {
        self.sorted.get_or_init(|| {
            let mut rows = SortedRows::new();
            rows.extend(self.appended.iter().cloned());
            rows
        })
    }

    /// Undoes the last appended change.
    fn pop(&mut self) {
        if let Some((key, _)) = self.appended.pop()
            && let Some(rows) = self.sorted.get_mut()
        {
            match self.appended.iter().rfind(|(other, _)| *other == key) {
                Some((_, earlier)) => rows.insert(key, earlier.clone()),
                None => rows.remove(&key),
            };
        }
    }
}

/// The way to undo the change of a row.
#[derive(Debug)]
pub(super) enum RowUndo {
    /// The change was appended to this list.
    Pop(ListId),
    /// The row was unchanged.
    Remove(ListId, Vec<u8>),
    /// The row had this value.
    Restore(ListId, Vec<u8>, Option<RowValue>),
}

/// The changed rows of all tables. The value `None` deletes a row.
#[derive(Default)]
pub(super) struct ChangedRows(BTreeMap<ListId, List>);

impl ChangedRows {
    pub(super) fn put(&mut self, table: Table, key: Vec<u8>, value: Option<RowValue>) -> RowUndo {
        let id = list_id(table, &key);
        let list = self.0.entry(id).or_default();
        if table != Table::Search {
            list.sorted();
        }
        let Some(rows) = list.sorted.get_mut() else {
            list.appended.push((key, value));
            return RowUndo::Pop(id);
        };
        match rows.insert(key.clone(), value) {
            None => RowUndo::Remove(id, key),
            Some(before) => RowUndo::Restore(id, key, before),
        }
    }

    /// Undoes a change. All later changes must be undone already.
    pub(super) fn undo(&mut self, undo: RowUndo) {
        match undo {
            RowUndo::Pop(id) => self.0.entry(id).or_default().pop(),
            RowUndo::Remove(id, key) => drop(self.sorted_mut(id).remove(&key)),
            RowUndo::Restore(id, key, value) => drop(self.sorted_mut(id).insert(key, value)),
        }
    }

    pub(super) fn get(&self, table: Table, key: &[u8]) -> Option<&Option<RowValue>> {
        self.0.get(&list_id(table, key))?.sorted().get(key)
    }

    /// Returns the changed rows of `range`, in the order of their keys.
    pub(super) fn range<'a>(
        &'a self,
        range: RowRange<'a>,
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Option<RowValue>)> {
        let bounds = (range.start(), Bound::Unbounded);
        self.0
            .range(list_id(range.table, range.from)..=(range.table, u8::MAX))
            .take_while(move |((_, tag), _)| !range.ends_before(&[*tag]))
            .flat_map(move |(_, list)| list.sorted().range::<[u8], _>(bounds))
            .take_while(move |(key, _)| !range.ends_before(key))
    }

    pub(super) fn history_mut(&mut self) -> &mut SortedRows {
        self.sorted_mut(list_id(Table::History, &[]))
    }

    /// Returns the rows for [`Changes`](super::Changes).
    pub(super) fn into_rows(self) -> Vec<RowChange> {
        let mut rows = Vec::new();
        for ((table, _), list) in self.0 {
            let with_table = |(key, value)| ((table, key), value);
            match list.sorted.into_inner() {
                Some(sorted) => rows.extend(sorted.into_iter().map(with_table)),
                None => rows.extend(list.appended.into_iter().map(with_table)),
            }
        }
        rows
    }

    fn sorted_mut(&mut self, id: ListId) -> &mut SortedRows {
        let list = self.0.entry(id).or_default();
        list.sorted();
        list.sorted.get_mut().expect("the list was just sorted")
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn index_rows_are_those_of_a_plain_map_after_any_reads_and_undos(
            steps in prop::collection::vec((0..8, [0..3_u8, 0..3_u8], any::<Option<u8>>()), 0..40),
        ) {
            let bytes = |value: Option<RowValue>| value.map(RowValue::into_bytes);
            let mut rows = ChangedRows::default();
            let mut expected = BTreeMap::<Vec<u8>, Option<Bytes>>::new();
            let mut undos = Vec::new();
            for (step, key, value) in steps {
                if step == 0 {
                    let found = rows.range(Table::Search.range(&key, &[]));
                    let found = found.map(|(key, value)| (key.clone(), bytes(value.clone())));
                    prop_assert!(found.eq(expected.clone().split_off(&key[..])));
                } else if step > 2 {
                    let value = value.map(|value| RowValue::Bytes(vec![value].into()));
                    let undo = rows.put(Table::Search, key.to_vec(), value.clone());
                    undos.push((undo, expected.clone()));
                    expected.insert(key.to_vec(), bytes(value));
                } else if let Some((undo, earlier)) = undos.pop() {
                    rows.undo(undo);
                    expected = earlier;
                }
            }
            let mut applied = BTreeMap::new();
            for ((_, key), value) in rows.into_rows() {
                applied.insert(key, bytes(value));
            }
            prop_assert_eq!(applied, expected);
        }
    }
}
