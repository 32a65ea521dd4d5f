//! Finds the listeners of a key, without looking at the other listeners.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    iter,
    ops::Bound,
};

use grapevine_model::{Collection, EntityId, KeyRanges};

/// Ends a whole key. No text has this byte, so a single key is a prefix only of itself.
const END_OF_KEY: u8 = 0xFF;

/// The number of a listener in its broadcaster.
pub(super) type ListenerId = u64;

/// The listeners of each range, by its encoded prefix.
#[derive(Debug, Default)]
pub(super) struct RangeIndex(BTreeMap<Vec<u8>, BTreeSet<ListenerId>>);

impl RangeIndex {
    pub(super) fn insert(&mut self, listener: ListenerId, ranges: &KeyRanges) {
        for prefix in prefixes(ranges) {
            self.0.entry(prefix).or_default().insert(listener);
        }
    }

    pub(super) fn remove(&mut self, listener: ListenerId, ranges: &KeyRanges) {
        for prefix in prefixes(ranges) {
            if let Some(listeners) = self.0.get_mut(&prefix)
                && listeners.remove(&listener)
                && listeners.is_empty()
            {
                self.0.remove(&prefix);
            }
        }
    }

    pub(super) fn has_listener(&self, id: &EntityId) -> bool {
        !self.0.is_empty() && self.ranges_with(id).next().is_some()
    }

    /// Returns the listeners of any of `ids`.
    pub(super) fn listeners<'a>(
        &self,
        ids: impl Iterator<Item = &'a EntityId>,
    ) -> BTreeSet<ListenerId> {
        let ranges: BTreeMap<_, _> = ids.flat_map(|id| self.ranges_with(id)).collect();
        ranges.into_values().flatten().copied().collect()
    }

    /// Returns the ranges that have a key, the narrowest first. Each lookup shortens the key.
    fn ranges_with(
        &self,
        id: &EntityId,
    ) -> impl Iterator<Item = (&Vec<u8>, &BTreeSet<ListenerId>)> {
        let mut key = encode(id.collection(), id.key(), true);
        iter::from_fn(move || {
            loop {
                let upto = (Bound::Unbounded, Bound::Included(key.as_slice()));
                let (prefix, listeners) = self.0.range::<[u8], _>(upto).next_back()?;
                let pairs = prefix.iter().zip(&key);
                let common = pairs.take_while(|(left, right)| left == right).count();
                key.truncate(common);
                if common == prefix.len() {
                    key.pop();
                    return Some((prefix, listeners));
                }
            }
        })
    }
}

fn prefixes(ranges: &KeyRanges) -> impl Iterator<Item = Vec<u8>> {
    let ranges = ranges.as_slice().iter();
    ranges.map(|range| encode(range.collection, &range.prefix, range.is_exact))
}

fn encode(collection: Collection, text: &str, is_whole_key: bool) -> Vec<u8> {
    let end: &[u8] = if is_whole_key { &[END_OF_KEY] } else { &[] };
    [&[collection.into()], text.as_bytes(), end].concat()
}

#[cfg(test)]
mod tests {
    use grapevine_model::Limit;

    use super::*;

    #[test]
    fn a_key_finds_exactly_its_listeners_while_they_come_and_go() {
        let texts = ["", "a", "aa", "ab", "aba", "abb", "b", "ba", "é", "è"];
        let mut ids = Vec::new();
        let mut listeners = Vec::new();
        for collection in [Collection::Kv, Collection::Maps] {
            for text in texts {
                ids.extend(EntityId::new(collection, text));
                listeners.push(KeyRanges::with_prefix(None, text));
                listeners.push(KeyRanges::with_prefix(Some(collection), text));
                listeners.push(vec![Limit::key(collection, text)].into());
            }
        }
        let mut listeners: Vec<_> = (0..).zip(listeners).collect();
        let mut index = RangeIndex::default();
        for (listener, ranges) in &listeners {
            index.insert(*listener, ranges);
        }
        while !listeners.is_empty() {
            for id in &ids {
                let expected = listeners.iter().filter(|(_, ranges)| ranges.contains(id));
                let expected: BTreeSet<_> = expected.map(|(listener, _)| *listener).collect();
                assert_eq!(index.listeners(iter::once(id)), expected, "{id}");
                assert_eq!(index.has_listener(id), !expected.is_empty(), "{id}");
            }
            let (listener, ranges) = listeners.remove(1_000 % listeners.len());
            index.remove(listener, &ranges);
        }
        assert!(index.0.is_empty());
    }
}
