//! The methods and traits that both maps have.

/// `$map` has an `IndexedMap` in its field `entries`, and its values have the trait `$bound`.
macro_rules! impl_map {
    ($map:ident, $bound:ident) => {
        impl<K: Ord + Clone, V: $bound> $map<K, V> {
            /// Returns the value of a key.
            pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
            where
                K: Borrow<Q>,
            {
                self.entries.entry(key)?.value()
            }

            /// Returns true if the key has a value.
            pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
            where
                K: Borrow<Q>,
            {
                self.get(key).is_some()
            }

            /// Returns the number of keys that have a value.
            #[must_use]
            pub fn len(&self) -> usize {
                self.entries.len()
            }

            /// Returns true if no key has a value.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.len() == 0
            }

            /// Returns the keys with their values, sorted by key.
            #[must_use]
            pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
                self.range::<K>(..)
            }

            /// Returns the keys in a range with their values, like `BTreeMap::range`.
            pub fn range<Q: Ord + ?Sized>(
                &self,
                range: impl std::ops::RangeBounds<Q>,
            ) -> impl DoubleEndedIterator<Item = (&K, &V)>
            where
                K: Borrow<Q>,
            {
                self.entries.range(range)
            }

            /// Returns the keys, sorted.
            #[must_use]
            pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
                self.iter().map(|(key, _)| key)
            }

            /// Returns the values, sorted by key.
            #[must_use]
            pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
                self.iter().map(|(_, value)| value)
            }

            /// Removes the keys for which `keep` returns false.
            pub fn retain(
                &mut self,
                writer: &mut DocumentWriter<'_>,
                keep: impl FnMut(&K, &V) -> bool,
            ) {
                self.entries.retain(writer, keep);
            }

            /// Removes all keys. Concurrent changes stay.
            pub fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
                $crate::Crdt::clear(self, writer);
            }
        }

        impl<K, V> Default for $map<K, V> {
            fn default() -> Self {
                Self {
                    entries: IndexedMap::default(),
                }
            }
        }

        impl<K, V> std::fmt::Debug for $map<K, V>
        where
            K: Ord + Clone + std::fmt::Debug,
            V: $bound + std::fmt::Debug,
        {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.debug_map().entries(self).finish()
            }
        }

        impl<K: Ord + Clone, V: $bound + PartialEq> PartialEq for $map<K, V> {
            fn eq(&self, other: &Self) -> bool {
                self.iter().eq(other)
            }
        }

        impl<K: Ord + Clone, V: $bound + Eq> Eq for $map<K, V> {}

        impl<K, V: $bound, Q: Ord + ?Sized> std::ops::Index<&Q> for $map<K, V>
        where
            K: Ord + Clone + Borrow<Q>,
        {
            type Output = V;

            /// Panics if the key has no value.
            fn index(&self, key: &Q) -> &V {
                self.get(key).expect("the key must be in the map")
            }
        }

        impl<'a, K: Ord + Clone, V: $bound> IntoIterator for &'a $map<K, V> {
            type Item = (&'a K, &'a V);
            type IntoIter = Box<dyn DoubleEndedIterator<Item = Self::Item> + 'a>;

            fn into_iter(self) -> Self::IntoIter {
                Box::new(self.iter())
            }
        }
    };
}

pub(crate) use impl_map;
