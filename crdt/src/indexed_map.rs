//! The storage of both maps: entries by key, and an index of their changes.
//!
//! The index has each key under the last write that each replica made to it. So a delta visits only
//! the keys that have changed.

use std::{
    borrow::Borrow,
    collections::BTreeMap,
    mem,
    ops::{Bound, RangeBounds},
};

use crate::{
    Crdt, DocumentWriter, Version,
    primitives::{CausalContext, Dot, ReplicaId, Seq},
};

/// The state of one key. It stays after a removal, until its tombstones are compacted.
pub(crate) trait MapEntry: Crdt {
    type Value;

    /// Returns `None` if the key is removed.
    fn value(&self) -> Option<&Self::Value>;
}

pub(crate) struct IndexedMap<K, E> {
    rows: BTreeMap<K, Row<E>>,
    index: BTreeMap<ReplicaId, BTreeMap<Seq, K>>,
    /// The number of keys that have a value.
    len: usize,
}

#[derive(Default)]
struct Row<E> {
    entry: E,
    /// The dots under which the index has this key.
    last_writes: CausalContext,
}

impl<K: Ord + Clone, E: MapEntry> IndexedMap<K, E> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn entry<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&E>
    where
        K: Borrow<Q>,
    {
        self.rows.get(key).map(|row| &row.entry)
    }

    /// Returns the entries of all keys, also of the removed ones.
    pub(crate) fn entries(&self) -> impl ExactSizeIterator<Item = (&K, &E)> {
        self.rows.iter().map(|(key, row)| (key, &row.entry))
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (K, E)> {
        self.rows.into_iter().map(|(key, row)| (key, row.entry))
    }

    /// Returns a copy of the stored key, if it has a value.
    pub(crate) fn live_key<Q: Ord + ?Sized>(&self, key: &Q) -> Option<K>
    where
        K: Borrow<Q>,
    {
        let (key, row) = self.rows.get_key_value(key)?;
        row.entry.value().map(|_| key.clone())
    }

    pub(crate) fn range<Q: Ord + ?Sized>(
        &self,
        range: impl RangeBounds<Q>,
    ) -> impl DoubleEndedIterator<Item = (&K, &E::Value)>
    where
        K: Borrow<Q>,
    {
        self.rows
            .range(range)
            .filter_map(|(key, row)| Some((key, row.entry.value()?)))
    }

    /// Changes the entry of a key. Returns the entry, and the result of `edit`.
    ///
    /// A document has all dots of one [`DocumentWriter`] or none. So one early dot in the index
    /// stands for all changes that `writer` makes to the entry, also after this call.
    pub(crate) fn edit<R>(
        &mut self,
        writer: &mut DocumentWriter<'_>,
        key: K,
        edit: impl FnOnce(&mut E, &mut DocumentWriter<'_>) -> R,
    ) -> (&mut E, R) {
        self.update(key, [writer.next_dot()], |entry| edit(entry, writer))
    }

    pub(crate) fn retain(
        &mut self,
        writer: &mut DocumentWriter<'_>,
        mut keep: impl FnMut(&K, &E::Value) -> bool,
    ) {
        let unwanted: Vec<K> = self
            .range::<K>(..)
            .filter(|(key, value)| !keep(key, value))
            .map(|(key, _)| key.clone())
            .collect();
        for key in unwanted {
            self.edit(writer, key, E::clear);
        }
    }

    /// Returns true if anything was new.
    pub(crate) fn merge_entry(&mut self, key: K, other: E) -> bool {
        let dots: CausalContext = other.dots().collect();
        if dots.is_empty() {
            return false;
        }
        let (_, has_changed) = self.update(key, dots.iter(), |entry| entry.merge(other));
        has_changed
    }

    /// Every change of an entry passes through here, which keeps the index and the length right.
    fn update<R>(
        &mut self,
        key: K,
        dots: impl IntoIterator<Item = Dot>,
        change: impl FnOnce(&mut E) -> R,
    ) -> (&mut E, R) {
        let row = self.rows.entry(key);
        let key = row.key().clone();
        let Row { entry, last_writes } = row.or_default();
        for dot in dots {
            if last_writes.covers(dot) {
                continue;
            }
            let keys = self.index.entry(dot.replica).or_default();
            if let Some(old) = last_writes.get(dot.replica) {
                keys.remove(&old.seq);
            }
            keys.insert(dot.seq, key.clone());
            last_writes.insert(dot);
        }
        self.len -= usize::from(entry.value().is_some());
        let result = change(entry);
        self.len += usize::from(entry.value().is_some());
        (entry, result)
    }
}

impl<K: Ord + Clone, E: MapEntry> Crdt for IndexedMap<K, E> {
    fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = false;
        for (key, entry) in other.into_entries() {
            has_changed |= self.merge_entry(key, entry);
        }
        has_changed
    }

    fn delta(&self, since: &Version) -> Self {
        let mut changed_keys = Vec::new();
        for (replica, keys) in &self.index {
            let unknown = (Bound::Excluded(since.prefix(*replica)), Bound::Unbounded);
            changed_keys.extend(keys.range(unknown).map(|(_, key)| key));
        }
        changed_keys.sort();
        changed_keys.dedup();

        let mut delta = Self::default();
        for key in changed_keys {
            delta.merge_entry(key.clone(), self.rows[key].entry.delta(since));
        }
        delta
    }

    fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
        self.retain(writer, |_, _| false);
    }

    fn is_cleared(&self) -> bool {
        self.len == 0
    }

    fn compact(&mut self, stable: &Version) {
        for (key, mut row) in mem::take(self).rows {
            row.entry.compact(stable);
            self.merge_entry(key, row.entry);
        }
    }

    fn dots(&self) -> impl Iterator<Item = Dot> {
        // The box lets a type contain a map of itself, such as a tree of folders.
        let dots = self.rows.values().flat_map(|row| row.entry.dots());
        Box::new(dots) as Box<dyn Iterator<Item = Dot>>
    }
}

impl<K, E> Default for IndexedMap<K, E> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            index: BTreeMap::new(),
            len: 0,
        }
    }
}
