//! Finds the matches of one page in one snapshot.
//!
//! There are two ways. A *walk* reads maps in the order of the result, which is fast if many match.
//! A *lookup* reads all maps that one index names, which is fast if few match. The search tries
//! both in turns with a growing budget, so it needs no statistics.
//!
//! An index only proposes keys: the stored map decides about each match. A search reads no row of a
//! key that its client may not read, so neither its cost nor its cursor depends on such keys.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, ExpiryRow, Limit, PartitionSet, SharedFolders,
    map::{Map, is_shared_term},
};
use grapevine_store::{IndexReader, Listed, Listing, Snapshot, break_if, break_on_error};

use crate::{MapQuery, Matches, QueryStats, ServiceError, SortKey};

/// The budget of each turn, in reads of small maps. The page ends after the last turn.
const TURN_BUDGETS: [usize; 4] = [256, 1_024, 4_096, 16_384];
/// The budget of all ranges of keys together. After it, each turn reads only one map.
const PAGE_BUDGET: usize = 20_000;
/// A map costs one more read for each such number of bytes.
const BYTES_PER_READ: usize = 4_096;
/// The same for a map that is checked against its schemas, which takes much longer.
const CHECKED_BYTES_PER_READ: usize = 256;
/// A lookup collects this many bytes of keys for the cost of one read. A row counts at least 64.
const KEY_BYTES_PER_READ: usize = 512;
/// So many rows of the expiry index cost less than one read.
const EXPIRY_ROWS_PER_READ: usize = 4;
/// The budget for maps that an index cannot sort: those of a user who may not read all of it, and
/// those whose long strings share a term.
const SORT_BUDGET: usize = 50_000;

/// Returns the item for a map that matches the filter; `None` to leave it out.
pub(super) type Render<'a> =
    dyn Fn(&EntityId, &Entity, &Map<'_>) -> Result<Option<Bytes>, ServiceError> + 'a;

/// The position at which a walk ran out of budget; `None` if it has read all that the page needs.
type Progress = Result<Option<SortKey>, ServiceError>;

pub(super) struct Search<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) partitions: PartitionSet,
    pub(super) query: &'a MapQuery,
    /// The keys that the client may read; `None` for all.
    pub(super) rights: Option<&'a [Limit]>,
    pub(super) now_ms: u64,
    pub(super) render: &'a Render<'a>,
    pub(super) folders: &'a SharedFolders,
    /// True for a count without a filter.
    pub(super) counts_all: bool,
    pub(super) stats: &'a QueryStats,
    pub(super) matches: Matches,
    /// The work so far, in the unit of the budgets.
    pub(super) cost: usize,
}

impl Search<'_> {
    /// Searches sorted, disjoint ranges of keys. They share the budget.
    pub(super) fn run(mut self, ranges: &[Limit]) -> Result<Matches, ServiceError> {
        self.stats.pages.inc();
        let shares = ranges.iter().filter(|range| !range.is_exact).count();
        let mut ranges: Vec<&Limit> = ranges.iter().collect();
        if self.query.is_descending {
            ranges.reverse();
        }
        for range in ranges {
            if self.query.order.is_none() && self.matches.last.is_some() {
                break;
            }
            if range.is_exact {
                self.read(&range.prefix)?;
            } else if let Some(last) = self.search_prefix(&range.prefix, shares)? {
                self.matches.end_at(last);
            }
        }
        Ok(self.matches)
    }

    fn search_prefix(&mut self, prefix: &str, shares: usize) -> Progress {
        let order = match self.query.order.as_deref() {
            Some(field) => Some((
                field,
                self.index(prefix, field).ok_or_else(|| building(field))?,
            )),
            None => None,
        };
        if order
            .as_ref()
            .is_some_and(|(_, index)| !self.may_read(index))
        {
            let budget = SORT_BUDGET.saturating_sub(self.cost);
            let rest = self.walk_keys(prefix, None, budget)?;
            return rest.map_or(Ok(None), |_| Err(too_many_to_sort(prefix)));
        }
        let mut position = self.matches.after.clone();
        for budget in TURN_BUDGETS {
            let budget = match order {
                // The page ends with the slowest range, so each needs its share.
                Some(_) => budget.div_ceil(shares),
                None => budget.min(PAGE_BUDGET.saturating_sub(self.cost)).max(1),
            };
            let after = position.as_ref();
            if self.look_up(prefix, budget)? {
                return Ok(None);
            }
            position = match &order {
                Some((field, index)) => {
                    // The prefix may be a small part of the index.
                    if index.folder() != prefix && self.walk_keys(prefix, None, budget)?.is_none() {
                        return Ok(None);
                    }
                    let rows = self.query.filter.index_range(field);
                    let last_row = after.map(|after| self.last_row(after));
                    let rows = self.rows_after(rows.unwrap_or(vec![0]..vec![u8::MAX]), last_row);
                    self.walk_index(index, prefix, &rows, true, budget)?
                }
                None => self.walk_keys(prefix, after, budget)?,
            };
            if position.is_none() {
                break;
            }
        }
        Ok(position)
    }

    /// Walks in the order of the keys: through one value of an index if possible, or else all maps.
    fn walk_keys(&mut self, prefix: &str, after: Option<&SortKey>, budget: usize) -> Progress {
        let after = after.map(|after| after.key.as_str());
        if let Some((_, index, term)) = self.equality(prefix) {
            let last_row = after.map(|key| [&term[..], key.as_bytes()].concat());
            let rows = self.rows_after(index.rows_of(&term), last_row);
            return self.walk_index(&index, prefix, &rows, false, budget);
        }
        let max_cost = self.cost + budget;
        let mut progress = None;
        let mut result = Ok(());
        let listing = Listing::new(Collection::Maps, prefix, after).only(Listed::Visible);
        let snapshot = self.snapshot;
        // A visible entity without a row in the expiry index is a map, so a count need not decode
        // it. That index has the keys of all clients, so only a client without limits may read it.
        let uncertain_keys = if self.counts_all && self.rights.is_none() {
            let rows = ExpiryRow::due(u64::MAX, u64::MAX);
            snapshot.maps_to_clean_up(&rows, budget * EXPIRY_ROWS_PER_READ)?
        } else {
            None
        };
        snapshot.list_in(
            self.partitions,
            &listing,
            self.query.is_descending,
            &|id| {
                uncertain_keys
                    .as_ref()
                    .is_none_or(|keys| keys.contains(id.key()))
            },
            &mut |id, entity| {
                self.stats.scanned_maps.inc();
                let position = SortKey::new(&[], id.key());
                let checked = if let Some(entity) = entity {
                    self.check(&id, &entity)
                } else {
                    self.count(position.clone());
                    Ok(())
                };
                let flow = checked.map(|()| self.advance(position, max_cost, &mut progress));
                break_on_error(flow, &mut result)
            },
        )?;
        result.map(|()| progress)
    }

    /// Walks `rows` of an index. `is_order` is true if it is the index of the query's order.
    fn walk_index(
        &mut self,
        index: &IndexReader,
        prefix: &str,
        rows: &Range<Vec<u8>>,
        is_order: bool,
        budget: usize,
    ) -> Progress {
        if rows.is_empty() {
            return Ok(None);
        }
        let max_cost = self.cost + budget;
        let mut progress = None;
        let mut result = Ok(());
        let snapshot = self.snapshot;
        let query = self.query;
        // The rows of a shared term are not in the order of their values, so a walk reads them all.
        let mut term_end: Option<SortKey> = None;
        let mut visit = |term: &[u8], key: &str| -> Result<ControlFlow<()>, ServiceError> {
            if let Some(end) = term_end.take_if(|end| end.term != term)
                && self.advance(end, max_cost, &mut progress).is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
            self.stats.index_rows.inc();
            if key.starts_with(prefix) {
                self.read(key)?;
            } else {
                self.cost += 1;
            }
            if !is_order || !is_shared_term(term) {
                let position = SortKey::new(if is_order { term } else { &[] }, key);
                return Ok(self.advance(position, max_cost, &mut progress));
            }
            if self.cost > max_cost + SORT_BUDGET {
                let detail =
                    "too many strings begin with the same 256 bytes; sort by another field";
                return Err(ServiceError::malformed("order", detail));
            }
            term_end.get_or_insert_with(|| query.end_of_term(term));
            Ok(ControlFlow::Continue(()))
        };
        let visit = &mut |term: &[u8], key: &str| break_on_error(visit(term, key), &mut result);
        index.scan(snapshot, &rows.start, &rows.end, query.is_descending, visit)?;
        result.map(|()| progress)
    }

    /// Ends a walk after `position` if the page is complete, or if the budget is used up.
    fn advance(
        &self,
        position: SortKey,
        max_cost: usize,
        progress: &mut Option<SortKey>,
    ) -> ControlFlow<()> {
        // With an order by a field, a later key can still belong to the page.
        let is_in_order = self.query.order.is_none() || !position.term.is_empty();
        break_if(is_in_order && self.matches.ends_before(&position))?;
        *progress = (self.cost >= max_cost).then_some(position);
        break_if(progress.is_some())
    }

    /// Completes the page from the index with the fewest keys. Returns false if that costs too
    /// much.
    fn look_up(&mut self, prefix: &str, budget: usize) -> Result<bool, ServiceError> {
        let query = self.query;
        let order = query.order.as_deref();
        let walked_field = order.or_else(|| self.equality(prefix).map(|(field, ..)| field));
        let mut candidates = Vec::new();
        for field in query
            .filter
            .paths()
            .filter(|field| Some(*field) != walked_field)
        {
            candidates.extend(self.candidates(prefix, field, budget)?);
        }
        let Some(mut keys) = candidates.into_iter().min_by_key(Vec::len) else {
            return Ok(false);
        };
        keys.sort_unstable();
        if query.is_descending {
            keys.reverse();
        }
        let max_cost = self.cost + budget;
        for key in keys {
            if order.is_none() && !self.matches.lacks(&SortKey::new(&[], &key)) {
                continue;
            }
            if self.cost >= max_cost {
                return Ok(false);
            }
            self.read(&key)?;
        }
        Ok(true)
    }

    /// Returns the keys that can match by the index of `field`, unless they are too many.
    fn candidates(
        &self,
        prefix: &str,
        field: &str,
        budget: usize,
    ) -> Result<Option<Vec<String>>, ServiceError> {
        let filter = &self.query.filter;
        let Some(index) = self.index(prefix, field) else {
            return Ok(None);
        };
        let mut keys = Vec::new();
        let mut bytes = 0;
        let visit = &mut |key: &str| {
            self.stats.index_rows.inc();
            bytes += key.len().max(64);
            keys.extend(key.starts_with(prefix).then(|| key.to_owned()));
            // An order by a field must read the map of each key.
            break_if(
                bytes > budget * KEY_BYTES_PER_READ
                    || (self.query.order.is_some() && keys.len() > budget),
            )
        };
        let may_read_all = self.may_read(&index);
        let is_complete = index.candidates(self.snapshot, filter, field, may_read_all, visit)?;
        Ok(is_complete.then_some(keys))
    }

    fn read(&mut self, key: &str) -> Result<(), ServiceError> {
        if let Ok(id) = EntityId::new(Collection::Maps, key)
            && self.partitions.contains(id.partition())
            && let Some(entity) = self.snapshot.entity(&id)?
        {
            return self.check(&id, &entity);
        }
        self.cost += 1;
        Ok(())
    }

    /// Adds a map to the page if it matches.
    fn check(&mut self, id: &EntityId, entity: &Entity) -> Result<(), ServiceError> {
        let unit = if self.query.only_invalid {
            CHECKED_BYTES_PER_READ
        } else {
            BYTES_PER_READ
        };
        self.cost += 1 + entity.encoded_bytes() / unit;
        let entity = &*self.folders.visible(id, entity, self.now_ms);
        let map = Map::read(entity, self.now_ms);
        let Some(map) = map.filter(|map| self.query.filter.matches(map)) else {
            return Ok(());
        };
        let position = self.query.sort_key(id.key(), &map);
        if self.matches.lacks(&position)
            && let Some(item) = (self.render)(id, entity, &map)?
        {
            self.matches.insert(position, item);
        }
        Ok(())
    }

    /// Adds a map to a count without reading it.
    fn count(&mut self, position: SortKey) {
        self.cost += 1;
        if self.matches.lacks(&position) {
            self.matches.insert(position, Bytes::new());
        }
    }

    /// Returns an indexed field in which all matches have the same term.
    fn equality(&self, prefix: &str) -> Option<(&str, IndexReader, Vec<u8>)> {
        let filter = &self.query.filter;
        filter
            .paths()
            .find_map(|field| Some((field, self.index(prefix, field)?, filter.only_term(field)?)))
    }

    fn index(&self, prefix: &str, field: &str) -> Option<IndexReader> {
        self.snapshot.state().indexes().find(prefix, field)
    }

    /// Returns true if the client may read every key in the index.
    fn may_read(&self, index: &IndexReader) -> bool {
        let allows = |right: &Limit| right.allows_prefix(Collection::Maps, index.folder());
        self.rights.is_none_or(|rights| rights.iter().any(allows))
    }

    /// Returns the row of the order's index after which a walk continues.
    fn last_row(&self, after: &SortKey) -> Vec<u8> {
        let mut row = after.term.clone();
        if is_shared_term(&after.term) {
            // The rows of this term are all skipped, or all read again.
            let is_complete = *after == self.query.end_of_term(&after.term);
            row.extend((is_complete != self.query.is_descending).then_some(u8::MAX));
        } else {
            row.extend(after.key.bytes());
        }
        row
    }

    /// Leaves out the rows up to `last_row`. A forged cursor cannot widen the range.
    fn rows_after(&self, rows: Range<Vec<u8>>, last_row: Option<Vec<u8>>) -> Range<Vec<u8>> {
        let Some(mut row) = last_row else {
            return rows;
        };
        if self.query.is_descending {
            return rows.start..rows.end.min(row);
        }
        row.push(0);
        rows.start.max(row)..rows.end
    }
}

fn building(field: &str) -> ServiceError {
    ServiceError::Overloaded(format!("the index of {field} is being built; try again"))
}

fn too_many_to_sort(prefix: &str) -> ServiceError {
    let detail = format!(
        "there are too many maps to sort under {prefix:?}, because this access token may read only \
         a part of their index; use a longer prefix, or store a schema for exactly this prefix"
    );
    ServiceError::malformed("order", detail)
}
