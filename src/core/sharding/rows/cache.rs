//! The rows that one request has fetched from replicas.

use std::{collections::BTreeMap, fmt::Debug, ops::Bound, sync::Arc};

use bytes::Bytes;
use grapevine_store::Table;

use super::query::{Row, RowPage, RowQuery, RowSource};

/// The approximate memory of an entry without its key and value.
const ENTRY_BYTES: usize = 96;

/// All rows of a source from some key on, up to `end`.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) rows: Vec<Row>,
    /// The first key that the segment does not cover; empty if there is none.
    pub(super) end: Bytes,
    /// The limit of the query that fetched it.
    pub(super) limit: usize,
}

impl Segment {
    /// Merges the pages of different partitions. Rows after the earliest stop are dropped, because
    /// the replica that stopped there may have rows between them.
    fn merge(pages: Vec<RowPage>, to: Bytes, limit: usize) -> Self {
        let stop = pages
            .iter()
            .filter_map(|page| page.stopped_at.clone())
            .min();
        let mut rows: Vec<Row> = pages.into_iter().flat_map(|page| page.rows).collect();
        rows.retain(|(key, _)| stop.as_ref().is_none_or(|stop| key < stop));
        rows.sort_by(|(left, _), (right, _)| left.cmp(right));
        let end = stop.unwrap_or(to);
        Self { rows, end, limit }
    }
}

/// The result of a search for the segment that covers a key.
pub(super) enum Coverage {
    Covered(Arc<Segment>),
    /// A segment with this limit ends just before the key.
    Adjacent(usize),
    Missing,
}

/// The rows that one request has fetched.
#[derive(Debug, Default)]
pub(super) struct RowCache {
    rows: BTreeMap<(Table, Bytes), Option<Bytes>>,
    /// The segments of each source, by their first keys.
    segments: BTreeMap<RowSource, BTreeMap<Bytes, Arc<Segment>>>,
    pub(super) bytes: usize,
}

impl RowCache {
    /// Adds the response to `query`: one page of each replica.
    pub(super) fn insert(&mut self, query: RowQuery, pages: Vec<RowPage>) {
        let size = |(key, value): &Row| ENTRY_BYTES + key.len() + value.len();
        self.bytes += ENTRY_BYTES;
        match query {
            RowQuery::Get(table, key) => {
                let row = pages.into_iter().flat_map(|page| page.rows).next();
                self.bytes += key.len() + row.as_ref().map_or(0, size);
                self.rows.insert((table, key), row.map(|(_, value)| value));
            }
            RowQuery::Scan {
                source,
                from,
                to,
                limit,
            } => {
                let segment = Segment::merge(pages, to, limit);
                self.bytes += segment.rows.iter().map(size).sum::<usize>();
                let segments = self.segments.entry(source).or_default();
                // Two scans may begin at one key. The longer one must stay, or it never ends.
                let is_longer = |stored: &Arc<Segment>| {
                    !segment.end.is_empty() && (stored.end.is_empty() || stored.end > segment.end)
                };
                if !segments.get(&from).is_some_and(is_longer) {
                    segments.insert(from, Arc::new(segment));
                }
            }
        }
    }

    /// Returns a row, which has no value if the replica has none; `None` if it was not fetched.
    pub(super) fn get(&self, key: &(Table, Bytes)) -> Option<&Option<Bytes>> {
        self.rows.get(key)
    }

    pub(super) fn remove(&mut self, table: Table, key: Bytes) {
        self.rows.remove(&(table, key));
    }

    pub(super) fn coverage(&self, source: &RowSource, key: &[u8]) -> Coverage {
        let segments = self.segments.get(source);
        let until_key = (Bound::Unbounded, Bound::Included(key));
        match segments.and_then(|segments| segments.range::<[u8], _>(until_key).next_back()) {
            Some((_, segment)) if segment.end.is_empty() || key < &segment.end[..] => {
                Coverage::Covered(Arc::clone(segment))
            }
            Some((_, segment)) if segment.end == key && !segment.rows.is_empty() => {
                Coverage::Adjacent(segment.limit)
            }
            Some(_) | None => Coverage::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(keys: &[&'static str], stopped_at: Option<&'static str>) -> RowPage {
        RowPage {
            rows: keys
                .iter()
                .map(|key| ((*key).into(), Bytes::new()))
                .collect(),
            stopped_at: stopped_at.map(Bytes::from),
        }
    }

    #[test]
    fn a_merged_segment_ends_where_the_first_replica_stopped() {
        let pages = vec![
            page(&["a", "x"], Some("y")),
            page(&["b", "c"], Some("d")),
            page(&["e"], None),
        ];
        let segment = Segment::merge(pages, Bytes::new(), 2);
        let keys: Vec<_> = segment.rows.iter().map(|(key, _)| key.clone()).collect();
        assert_eq!(keys, ["a", "b", "c"]);
        assert_eq!(segment.end, "d");
    }
}
