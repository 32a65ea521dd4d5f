//! Scans the entries of one folder of an index, in the order of their terms and keys.

use std::ops::{ControlFlow, Range};

use grapevine_model::{
    FieldIndex,
    map::{FieldFilter, split_term},
};

use crate::{Rows, StoreError, Table, break_on_error, require_intact};

/// Called with the term and the key of an entry. Breaks to end the scan.
type VisitEntry<'a> = dyn FnMut(&[u8], &str) -> ControlFlow<()> + 'a;

/// The part of a ready index that has all entities under a prefix. It is valid only for the
/// snapshot in whose catalog it was found.
#[derive(Clone, Debug)]
pub struct IndexReader {
    /// The bytes before the term in each entry.
    head: Vec<u8>,
    folder: String,
    prefix: String,
}

impl IndexReader {
    pub(super) fn new(head: Vec<u8>, folder: &str, prefix: &str) -> Self {
        Self {
            head,
            folder: folder.to_owned(),
            prefix: prefix.to_owned(),
        }
    }

    /// Returns the beginning of all keys in this part. It can be shorter than the prefix.
    #[must_use]
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// Visits the entries whose term, followed by their key, is at least `from` and less than `to`.
    /// An empty `to` is no bound.
    ///
    /// The caller must skip three kinds of entries: keys outside the prefix, keys of partitions
    /// that it does not serve, and terms that the entity has only at another time.
    pub fn scan(
        &self,
        rows: &dyn Rows,
        from: &[u8],
        to: &[u8],
        descending: bool,
        visit: &mut VisitEntry<'_>,
    ) -> Result<(), StoreError> {
        require_intact(rows, |id| {
            id.collection() == FieldIndex::COLLECTION && id.key().starts_with(&self.prefix)
        })?;
        let to: &[u8] = if to.is_empty() { &[u8::MAX] } else { to };
        let [from, to] = [from, to].map(|bound| [self.head.as_slice(), bound].concat());
        let range = Table::Search.range(&from, &to);
        let mut result = Ok(());
        let mut visit_row = |row: &[u8], _: &[u8]| {
            let entry = self.parse(row).ok_or(StoreError::Key(Table::Search.name()));
            break_on_error(entry.map(|(term, key)| visit(term, key)), &mut result)
        };
        if descending {
            rows.scan_reversed(range, &mut visit_row)?;
        } else {
            rows.scan(range, &mut visit_row)?;
        }
        result
    }

    /// Returns the bounds of the entries that have `term`, and a key under the prefix.
    #[must_use]
    pub fn rows_of(&self, term: &[u8]) -> Range<Vec<u8>> {
        let from = [term, self.prefix.as_bytes()].concat();
        let to = [&from[..], &[u8::MAX]].concat();
        from..to
    }

    /// Visits the keys that can match `filter` by this index of `field`. Returns false if the index
    /// rules out none, or if `visit` breaks.
    ///
    /// Unless the client `may_read_all` of the folder, this reads no key outside the prefix. So its
    /// cost says nothing about those.
    pub fn candidates(
        &self,
        rows: &dyn Rows,
        filter: &FieldFilter,
        field: &str,
        may_read_all: bool,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<bool, StoreError> {
        let ranges = match (filter.index_terms(field), filter.index_range(field)) {
            (Some(terms), _) => terms.iter().map(|term| self.rows_of(term)).collect(),
            (None, Some(range)) if may_read_all => vec![range],
            (None, _) => return Ok(false),
        };
        let mut flow = ControlFlow::Continue(());
        for range in ranges.iter().filter(|range| !range.is_empty()) {
            self.scan(rows, &range.start, &range.end, false, &mut |_, key| {
                flow = visit(key);
                flow
            })?;
            if flow.is_break() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn parse<'r>(&self, row: &'r [u8]) -> Option<(&'r [u8], &'r str)> {
        let (term, key) = split_term(row.get(self.head.len()..)?)?;
        Some((term, str::from_utf8(key).ok()?))
    }
}
