//! The keys that a reading of changes looks at. The index of a field can rule out most maps, so
//! that they need not be read.
//!
//! Only a first reading uses an index. A map that matches later has a new write, so the next
//! reading has it. Later readings must also name the maps that have left the filter.

use std::collections::BTreeSet;

use grapevine_model::{EntityId, ExpiryRow, FieldIndex, KeyRanges, Limit, map::FieldFilter};

use crate::{DeltaBudget, Snapshot, StoreError, break_if};

/// Each page searches the indexes again, so it reads at most this many of their rows for each entity
/// that it may hold.
const INDEX_ROWS_PER_ENTITY: usize = 32;
/// Maximum number of prefixes with candidates. Each key is compared with all of them.
const MAX_PREFIXES: usize = 64;

/// Ranges of keys, without some maps that cannot match a filter.
#[derive(Debug)]
pub struct Selection<'a> {
    pub(super) ranges: &'a KeyRanges,
    /// Prefixes, each with the only maps under it that can match.
    candidates: Vec<(&'a str, BTreeSet<String>)>,
    /// The maps with stale duplicates of offline edits, which no index can rule out.
    duplicated: BTreeSet<String>,
}

impl<'a> From<&'a KeyRanges> for Selection<'a> {
    fn from(ranges: &'a KeyRanges) -> Self {
        Self {
            ranges,
            candidates: Vec::new(),
            duplicated: BTreeSet::new(),
        }
    }
}

impl<'a> Selection<'a> {
    /// Selects `ranges` for one page of `snapshot`. The maps under the prefix of one of `filters`
    /// may be left out if they fail it, or are absent. The caller must still check the others.
    pub fn filtered(
        snapshot: &Snapshot,
        ranges: &'a KeyRanges,
        filters: &'a [(String, FieldFilter)],
        budget: DeltaBudget,
    ) -> Result<Self, StoreError> {
        let mut selection = Self::from(ranges);
        let mut rows_left = budget.entities.saturating_mul(INDEX_ROWS_PER_ENTITY);
        if filters.is_empty() {
            return Ok(selection);
        }
        // A change has its value without stale duplicates, but an index has the stored value.
        let Some(duplicated) = snapshot.maps_to_clean_up(&[ExpiryRow::duplicates()], rows_left)?
        else {
            return Ok(selection);
        };
        selection.duplicated = duplicated;
        let filtered = filters.iter().flat_map(|(prefix, filter)| {
            let shared = move |range| shared_prefix(range, prefix);
            let prefixes = ranges.as_slice().iter().filter_map(shared);
            prefixes.map(move |prefix| (prefix, filter))
        });
        for (prefix, filter) in filtered.take(MAX_PREFIXES) {
            // A field that rules out little must leave rows for the others.
            let max_rows = rows_left / filter.paths().count().max(1);
            for field in filter.paths() {
                let Some(index) = snapshot.state().indexes().find(prefix, field) else {
                    continue;
                };
                let is_allowed =
                    |range: &Limit| range.allows_prefix(FieldIndex::COLLECTION, index.folder());
                let may_read_all = ranges.as_slice().iter().any(is_allowed);
                let mut keys = BTreeSet::new();
                let mut rows = 0;
                let visit = &mut |key: &str| {
                    rows += 1;
                    keys.insert(key.to_owned());
                    break_if(rows > max_rows)
                };
                if index.candidates(snapshot, filter, field, may_read_all, visit)? {
                    selection.candidates.push((prefix, keys));
                }
                rows_left = rows_left.saturating_sub(rows);
            }
        }
        Ok(selection)
    }

    /// Returns true for a map that an index has ruled out.
    pub(super) fn excludes(&self, id: &EntityId) -> bool {
        let key = id.key();
        let mut candidates = self.candidates.iter();
        id.collection() == FieldIndex::COLLECTION
            && candidates.any(|(prefix, keys)| key.starts_with(prefix) && !keys.contains(key))
            && !self.duplicated.contains(key)
    }
}

/// Returns the prefix of the maps that are both in `range` and under `prefix`, if they can be many.
fn shared_prefix<'a>(range: &'a Limit, prefix: &'a str) -> Option<&'a str> {
    if range.allows_prefix(FieldIndex::COLLECTION, prefix) {
        return Some(prefix);
    }
    let is_below = range.collection == FieldIndex::COLLECTION && range.prefix.starts_with(prefix);
    (is_below && !range.is_exact).then_some(&range.prefix)
}
