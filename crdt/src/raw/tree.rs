//! A persistent B-tree: a sorted map whose versions share the nodes that did not change.
//!
//! A change copies the nodes between the root and one leaf. A node can remember a summary of its
//! entries, which such a change drops. Only the root may be empty.

use core::slice;
use std::sync::{Arc, OnceLock};

/// A change splits a node that has more entries or children.
const MAX_WIDTH: usize = 16;

/// A new tree with at most this many entries is one leaf, so most entities need one node.
const MAX_FLAT_ENTRIES: usize = 64;

/// A map from `K` to `V`, or a subtree of one, with a summary of type `S`.
#[derive(Debug)]
pub(crate) struct Tree<K, V, S = ()>(Arc<Node<K, V, S>>);

/// A leaf has only entries, and a branch has only children.
#[derive(Debug)]
struct Node<K, V, S> {
    entries: Vec<(K, V)>,
    children: Vec<Tree<K, V, S>>,
    summary: OnceLock<Box<S>>,
}

impl<K, V, S> Clone for Tree<K, V, S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<K: Clone + Ord, V: Clone, S> Tree<K, V, S> {
    /// `entries` must be sorted by key, and have each key once.
    pub(crate) fn new(entries: Vec<(K, V)>) -> Self {
        if entries.len() <= MAX_FLAT_ENTRIES {
            return Self::node(entries, Vec::new());
        }
        let mut level: Vec<_> = chunks(entries)
            .map(|entries| Self::node(entries, Vec::new()))
            .collect();
        while level.len() > MAX_WIDTH {
            level = chunks(level)
                .map(|children| Self::node(Vec::new(), children))
                .collect();
        }
        Self::node(Vec::new(), level)
    }

    fn node(entries: Vec<(K, V)>, children: Vec<Self>) -> Self {
        Self(Arc::new(Node {
            entries,
            children,
            summary: OnceLock::new(),
        }))
    }

    /// Returns the entries of a leaf. A branch has none.
    pub(crate) fn entries(&self) -> &[(K, V)] {
        &self.0.entries
    }

    pub(crate) fn children(&self) -> &[Self] {
        &self.0.children
    }

    /// Returns the first result of `compute` since the last change of this subtree.
    pub(crate) fn summary_or_init(&self, compute: impl FnOnce() -> S) -> &S {
        self.0.summary.get_or_init(|| Box::new(compute()))
    }

    /// Returns the entry with the least key. The tree must not be empty.
    pub(crate) fn first(&self) -> &(K, V) {
        match self.children().first() {
            Some(child) => child.first(),
            None => &self.entries()[0],
        }
    }

    /// Returns the entry with the greatest key. The tree must not be empty.
    pub(crate) fn last(&self) -> &(K, V) {
        match self.children().last() {
            Some(child) => child.last(),
            None => &self.entries()[self.entries().len() - 1],
        }
    }

    /// Returns the index of the child that has `key`, or would get it.
    pub(crate) fn child_index(&self, key: &K) -> usize {
        let later = self.children().get(1..).unwrap_or_default();
        later.partition_point(|child| child.first().0 <= *key)
    }

    /// Returns the entries of the leaf that has `key`, or would get it.
    pub(crate) fn leaf(&self, key: &K) -> &[(K, V)] {
        match self.children().get(self.child_index(key)) {
            Some(child) => child.leaf(key),
            None => self.entries(),
        }
    }

    pub(crate) fn get(&self, key: &K) -> Option<(&K, &V)> {
        let entries = self.leaf(key);
        let (key, value) = &entries[search(entries, key).ok()?];
        Some((key, value))
    }

    #[inline]
    pub(crate) fn iter(&self) -> Iter<'_, K, V, S> {
        let mut iter = Iter::default();
        iter.enter(self);
        iter
    }

    /// Returns the entries from the key `first` on.
    pub(crate) fn iter_from(&self, first: &K) -> Iter<'_, K, V, S> {
        let mut branches = Vec::new();
        let mut node = self;
        while let [child, later @ ..] = &node.children()[node.child_index(first)..] {
            branches.push(later.iter());
            node = child;
        }
        let start = node.entries().partition_point(|(key, _)| key < first);
        let entries = node.entries()[start..].iter();
        Iter { entries, branches }
    }

    /// Returns all entries. It copies those that another version shares.
    pub(crate) fn into_entries(mut self) -> Vec<(K, V)> {
        let node = self.node_mut();
        let mut entries = core::mem::take(&mut node.entries);
        entries.extend(node.children.drain(..).flat_map(Self::into_entries));
        entries
    }

    /// Replaces the value of `key` by the result of `change`. `None` stands for no entry.
    pub(crate) fn update(&mut self, key: K, change: impl FnOnce(&K, Option<V>) -> Option<V>) {
        if let Some(upper) = self.update_below(key, change) {
            *self = Self::node(Vec::new(), vec![self.clone(), upper]);
        }
    }

    /// Like [`Self::update`]. Returns the upper half of this node if it was split.
    fn update_below(
        &mut self,
        key: K,
        change: impl FnOnce(&K, Option<V>) -> Option<V>,
    ) -> Option<Self> {
        let index = self.child_index(&key);
        let Node {
            entries, children, ..
        } = self.node_mut();
        if let Some(child) = children.get_mut(index) {
            if let Some(upper) = child.update_below(key, change) {
                children.insert(index + 1, upper);
            } else if child.entries().is_empty() && child.children().is_empty() {
                children.remove(index);
            }
        } else {
            let (index, old) = match search(entries, &key) {
                Ok(index) => (index, Some(entries.remove(index).1)),
                Err(index) => (index, None),
            };
            if let Some(new) = change(&key, old) {
                entries.insert(index, (key, new));
            }
        }
        (entries.len() + children.len() > MAX_WIDTH)
            .then(|| Self::node(split(entries), split(children)))
    }

    /// Returns the node for a change. It copies the node if another version shares it.
    fn node_mut(&mut self) -> &mut Node<K, V, S> {
        if Arc::strong_count(&self.0) > 1 {
            *self = Self::node(self.entries().to_vec(), self.children().to_vec());
        }
        let node = Arc::get_mut(&mut self.0).expect("no clone exists");
        node.summary.take();
        node
    }
}

fn search<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(stored, _)| stored.cmp(key))
}

/// Removes the upper half of `items`, and returns it.
fn split<T>(items: &mut Vec<T>) -> Vec<T> {
    let upper = items.split_off(items.len() / 2);
    items.shrink_to_fit();
    upper
}

fn chunks<T>(items: Vec<T>) -> impl Iterator<Item = Vec<T>> {
    let count = items.len().div_ceil(MAX_WIDTH);
    let mut items = items.into_iter();
    (0..count).map(move |_| items.by_ref().take(MAX_WIDTH).collect())
}

/// Iterates over the rest of one leaf, and then over the later children of the branches above it.
pub(crate) struct Iter<'a, K, V, S> {
    entries: slice::Iter<'a, (K, V)>,
    branches: Vec<slice::Iter<'a, Tree<K, V, S>>>,
}

impl<'a, K, V, S> Iter<'a, K, V, S> {
    #[inline]
    fn enter(&mut self, Tree(node): &'a Tree<K, V, S>) {
        self.entries = node.entries.iter();
        if !node.children.is_empty() {
            self.branches.push(node.children.iter());
        }
    }
}

impl<K, V, S> Default for Iter<'_, K, V, S> {
    fn default() -> Self {
        Self {
            entries: [].iter(),
            branches: Vec::new(),
        }
    }
}

impl<'a, K, V, S> Iterator for Iter<'a, K, V, S> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.entries.as_slice().is_empty() {
            match self.branches.last_mut()?.next() {
                Some(child) => self.enter(child),
                None => drop(self.branches.pop()),
            }
        }
        self.entries.next().map(|(key, value)| (key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.entries.len(), None)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::Tree;

    proptest! {
        #[test]
        fn each_version_has_the_entries_of_a_plain_map(
            length in 0..600_u32,
            steps in prop::collection::vec((0..600_u32, 0..600_u32, any::<Option<u8>>()), 1..8),
        ) {
            let mut plain: BTreeMap<_, _> = (0..length).map(|key| (key, 0)).collect();
            let mut tree = Tree::<_, _>::new(plain.clone().into_iter().collect());
            for (start, count, value) in steps {
                let old_tree = tree.clone();
                let old_entries = Vec::from_iter(plain.clone());
                for key in start.saturating_sub(count)..start + count {
                    prop_assert_eq!(tree.get(&key), plain.get_key_value(&key));
                    tree.update(key, |_, _| value);
                    plain.remove(&key);
                    plain.extend(value.map(|value| (key, value)));
                }
                prop_assert!(tree.iter().eq(&plain));
                prop_assert!(tree.iter_from(&start).eq(plain.range(start..)));
                prop_assert_eq!(old_tree.into_entries(), old_entries);
            }
        }
    }
}
