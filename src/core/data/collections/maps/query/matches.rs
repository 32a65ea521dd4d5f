//! The matches of one page. They may arrive in any order, and more than once.

use std::{collections::BTreeMap, fmt::Debug};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::SortKey;

/// Maximum size of a page with more than one item. A coordinator gets one from each replica.
const MAX_BYTES: usize = 4 * 1_024 * 1_024;

/// Retains the first matches after a cursor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Matches {
    limit: usize,
    is_descending: bool,
    /// The page begins after this position.
    pub(super) after: Option<SortKey>,
    /// The page ends with this position; `None` if it ends with the list.
    pub last: Option<SortKey>,
    /// The JSON of each match. It is empty in a count.
    items: BTreeMap<SortKey, Bytes>,
    bytes: usize,
}

impl Matches {
    /// Begins an empty page of at most `limit` matches, after the position `after`.
    #[must_use]
    pub const fn new(limit: usize, is_descending: bool, after: Option<SortKey>) -> Self {
        Self {
            limit,
            is_descending,
            after,
            last: None,
            items: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Returns true if `position` belongs to a later page.
    pub(super) fn ends_before(&self, position: &SortKey) -> bool {
        self.last
            .as_ref()
            .is_some_and(|last| self.precedes(last, position))
    }

    /// Returns true if a match at `position` belongs to the page, and is not in it yet.
    pub(super) fn lacks(&self, position: &SortKey) -> bool {
        // A walk finds its matches in order, so most need no search.
        let is_new = self
            .last_match()
            .is_none_or(|last| self.precedes(last, position));
        self.after
            .as_ref()
            .is_none_or(|after| self.precedes(after, position))
            && !self.ends_before(position)
            && (is_new || !self.items.contains_key(position))
    }

    /// Adds a match. If the page is then too long, it ends earlier.
    pub(super) fn insert(&mut self, position: SortKey, item: Bytes) {
        if !self.lacks(&position) {
            return;
        }
        self.bytes += position.size() + item.len();
        self.items.insert(position, item);
        while self.items.len() > self.limit || (self.bytes > MAX_BYTES && self.items.len() > 1) {
            self.pop();
            self.last = self.last_match().cloned();
        }
    }

    /// Ends the page with `position` at the latest, because later matches may be missing.
    pub(super) fn end_at(&mut self, position: SortKey) {
        if !self.ends_before(&position) {
            self.last = Some(position);
        }
        while self.last_match().is_some_and(|last| self.ends_before(last)) {
            self.pop();
        }
    }

    /// Adds the same page of other partitions (invariant 22).
    pub fn merge(&mut self, other: Self) {
        if let Some(last) = other.last {
            self.end_at(last);
        }
        for (position, item) in other.items {
            self.insert(position, item);
        }
    }

    /// Returns the JSON of the matches, in the order that the client has asked for.
    pub fn into_items(self) -> Vec<Vec<u8>> {
        let mut items: Vec<Vec<u8>> = self.items.into_values().map(Vec::from).collect();
        if self.is_descending {
            items.reverse();
        }
        items
    }

    fn precedes(&self, one: &SortKey, other: &SortKey) -> bool {
        if self.is_descending {
            one > other
        } else {
            one < other
        }
    }

    fn last_match(&self) -> Option<&SortKey> {
        let mut positions = self.items.keys();
        if self.is_descending {
            positions.next()
        } else {
            positions.next_back()
        }
    }

    fn pop(&mut self) {
        let last = if self.is_descending {
            self.items.pop_first()
        } else {
            self.items.pop_last()
        };
        self.bytes -= last.map_or(0, |(position, item)| position.size() + item.len());
    }
}
