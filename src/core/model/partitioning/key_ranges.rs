//! A set of keys of user data, such as the part that one client follows.
//!
//! Invariant: the ranges are sorted like the rows of the store, and no key is in two of them.

use serde::{Deserialize, Serialize};

use crate::{Collection, EntityId, Limit};

/// A union of prefixes and single keys. Unlike [`Limit::allows`], it compares whole keys, so a
/// range can be a part of a topic or of a set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Limit>")]
pub struct KeyRanges(Vec<Limit>);

impl KeyRanges {
    /// Returns the keys that begin with `prefix`, in one collection or in all.
    #[must_use]
    pub fn with_prefix(collection: Option<Collection>, prefix: &str) -> Self {
        Collection::ALL
            .into_iter()
            .filter(|other| collection.is_none_or(|only| only == *other))
            .map(|collection| Limit::prefix(collection, prefix.to_owned()))
            .collect()
    }

    /// Returns the keys of this set that one of `limits` allows.
    #[must_use]
    pub fn allowed_by(&self, limits: &[Limit]) -> Self {
        // A limit to a part of a family, such as a topic, allows nothing.
        let limits = limits.iter().filter(|limit| {
            let partitioning = limit.collection.rules().partitioning;
            let family = partitioning.family_of(&limit.prefix);
            family.is_none_or(|family| family.len() + 1 == limit.prefix.len())
        });
        limits
            .flat_map(|limit| self.0.iter().filter_map(|range| range.intersection(limit)))
            .collect()
    }

    /// Removes the keys of a collection.
    #[must_use]
    pub fn without(mut self, collection: Collection) -> Self {
        self.0.retain(|range| range.collection != collection);
        self
    }

    /// Returns the ranges in ascending order.
    #[must_use]
    pub fn as_slice(&self) -> &[Limit] {
        &self.0
    }

    /// Returns the collection, if all keys are in the same one.
    #[must_use]
    pub fn only_collection(&self) -> Option<Collection> {
        let first = self.0.first()?.collection;
        (self.0.last()?.collection == first).then_some(first)
    }

    /// Returns true if the key of an entity is in the set.
    #[must_use]
    pub fn contains(&self, id: &EntityId) -> bool {
        let (before, _) = self.split_after(id);
        before.last().is_some_and(|range| has_key(range, id))
    }

    /// Returns the first range that begins after the key of an entity.
    #[must_use]
    pub fn next_after(&self, id: &EntityId) -> Option<&Limit> {
        self.split_after(id).1.first()
    }

    /// Returns the items whose entities are in the set, without looking at each of the others.
    /// `sorted` must be in the order of collections and keys.
    pub fn select<'a, T>(
        &'a self,
        sorted: &'a [T],
        id: impl Fn(&T) -> &'a EntityId,
    ) -> impl Iterator<Item = &'a T> {
        self.0.iter().flat_map(move |range| {
            let rest = &sorted[sorted.partition_point(|item| name(id(item)) < start(range))..];
            &rest[..rest.partition_point(|item| has_key(range, id(item)))]
        })
    }

    fn split_after(&self, id: &EntityId) -> (&[Limit], &[Limit]) {
        let name = name(id);
        let count = self.0.partition_point(|range| start(range) <= name);
        self.0.split_at(count)
    }
}

impl From<Vec<Limit>> for KeyRanges {
    fn from(mut ranges: Vec<Limit>) -> Self {
        ranges.retain(|range| range.collection.is_of_users());
        Self(Limit::disjoint(ranges))
    }
}

impl FromIterator<Limit> for KeyRanges {
    fn from_iter<I: IntoIterator<Item = Limit>>(ranges: I) -> Self {
        Vec::from_iter(ranges).into()
    }
}

fn start(range: &Limit) -> (Collection, &str) {
    (range.collection, &range.prefix)
}

fn name(id: &EntityId) -> (Collection, &str) {
    (id.collection(), id.key())
}

fn has_key(range: &Limit, id: &EntityId) -> bool {
    range.allows_prefix(id.collection(), id.key()) || start(range) == name(id)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn collection() -> impl Strategy<Value = Collection> {
        prop_oneof![Just(Collection::Kv), Just(Collection::Topics)]
    }

    fn prefix() -> impl Strategy<Value = Limit> {
        (collection(), "[ab/]{0,3}").prop_map(|(collection, text)| Limit::prefix(collection, text))
    }

    fn key() -> impl Strategy<Value = Limit> {
        (collection(), "[ab]{1,2}").prop_map(|(collection, key)| Limit::key(collection, &key))
    }

    proptest! {
        #[test]
        fn the_ranges_have_exactly_the_keys_that_are_requested_and_allowed(
            requested in vec(prefix(), 0..6),
            limits in vec(prop_oneof![prefix(), key()], 0..6),
            mut keys in vec((collection(), "[ab/]{1,4}"), 60),
        ) {
            keys.sort();
            let ids = keys.into_iter().flat_map(|(collection, key)| EntityId::new(collection, key));
            let ids: Vec<EntityId> = ids.collect();
            let ids: Vec<&EntityId> = ids.iter().collect();
            let mut expected = ids.clone();
            expected.retain(|id| {
                requested.iter().any(|range| range.allows_prefix(id.collection(), id.key()))
                    && limits.iter().any(|limit| limit.allows(id))
            });
            let ranges = KeyRanges::from(requested).allowed_by(&limits);
            for id in &ids {
                prop_assert_eq!(ranges.contains(id), expected.contains(id), "{}", id);
            }
            let selected: Vec<_> = ranges.select(&ids, |id| *id).copied().collect();
            prop_assert_eq!(selected, expected);
        }
    }
}
