//! A query, and the order of its result.

use std::{cmp::Ordering, fmt::Debug};

use grapevine_model::map::{FieldFilter, Map, index_term, term_tail};
use serde::{Deserialize, Serialize};

/// Selects and sorts maps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MapQuery {
    /// Only keys that begin with this text.
    pub prefix: String,
    /// Only maps that match.
    pub filter: FieldFilter,
    /// Only maps that break one of their schemas.
    pub only_invalid: bool,
    /// The indexed field to sort by. Keys decide between equal values.
    pub order: Option<String>,
    /// Reverses the order, also that of the keys.
    pub is_descending: bool,
}

/// A position in the order of a query. Without an order by a field, the term is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    pub(super) term: Vec<u8>,
    /// The rest of a string that is too long for its term.
    pub(super) tail: Vec<u8>,
    /// The key of the map. It orders the maps that have equal values.
    pub key: String,
}

impl SortKey {
    pub(super) fn new(term: &[u8], key: &str) -> Self {
        Self {
            term: term.to_vec(),
            tail: Vec::new(),
            key: key.to_owned(),
        }
    }

    pub(super) const fn size(&self) -> usize {
        self.term.len() + self.tail.len() + self.key.len()
    }
}

impl Ord for SortKey {
    fn cmp(&self, other: &Self) -> Ordering {
        // Terms and tails are mostly empty. `memcmp` is very slow for their dangling pointers on
        // some processors.
        let compare = |one: &[u8], other: &[u8]| {
            if one.is_empty() || other.is_empty() {
                one.len().cmp(&other.len())
            } else {
                one.cmp(other)
            }
        };
        compare(&self.term, &other.term)
            .then_with(|| compare(&self.tail, &other.tail))
            .then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for SortKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl MapQuery {
    /// Returns true for a list of all maps under the prefix, in the order of their keys.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.filter.is_empty() && !self.only_invalid && self.order.is_none() && !self.is_descending
    }

    pub(super) fn sort_key(&self, key: &str, map: &Map<'_>) -> SortKey {
        let value = self.order.as_ref().map(|field| map.value_at(field));
        SortKey {
            term: value.as_ref().map_or_default(index_term),
            tail: value.as_ref().map_or_default(term_tail).to_vec(),
            key: key.to_owned(),
        }
    }

    /// Returns the position after all values that share `term`. No string has the byte 255.
    pub(super) fn end_of_term(&self, term: &[u8]) -> SortKey {
        let mut end = SortKey::new(term, "");
        end.tail.extend((!self.is_descending).then_some(u8::MAX));
        end
    }
}
