//! Finds the prefixes for which a key counts, without a look at each prefix.

use std::{borrow::Cow, collections::BTreeSet};

use super::usage::collection_prefix;
use crate::Collection;

/// The lengths of the prefixes in a map. Even many prefixes have few different lengths.
#[derive(Debug, Default)]
pub struct PrefixIndex(BTreeSet<usize>);

impl PrefixIndex {
    /// Notes that the map has `prefix`.
    pub fn insert(&mut self, prefix: &str) {
        self.0.insert(prefix.len());
    }

    /// Returns the prefixes to look up in the map, each once. The key
    /// [counts for](crate::counts_for) all of them.
    pub fn candidates<'a>(
        &'a self,
        collection: Collection,
        key: &'a str,
    ) -> impl Iterator<Item = Cow<'a, str>> {
        let has_length = self.0.contains(&(collection.name().len() + 1));
        let whole = has_length
            .then(|| collection_prefix(collection))
            .filter(|prefix| !key.starts_with(prefix.as_str()));
        self.0
            .range(..=key.len())
            .filter_map(move |length| key.get(..*length))
            .map(Cow::Borrowed)
            .chain(whole.map(Cow::Owned))
    }
}

impl<'a> FromIterator<&'a String> for PrefixIndex {
    fn from_iter<I: IntoIterator<Item = &'a String>>(prefixes: I) -> Self {
        Self(prefixes.into_iter().map(String::len).collect())
    }
}
