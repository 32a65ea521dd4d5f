//! Lists: pages in key order.
//!
//! Four limits end a page: the number of items asked for, the bytes of the response, the number of
//! entities read, and the bytes of values read. So neither many deleted entities nor large values
//! can keep a request busy. A page may therefore be short or even empty and still have a next page;
//! only a page without `next` ends a list.

use std::{fmt::Debug, ops::ControlFlow};

use grapevine_crdt::raw::Entity;
use grapevine_model::Limit;
use grapevine_store::Listing;

use crate::ServiceError;

/// The maximum number of items in a page.
pub const MAX_PAGE_LIMIT: usize = 1_000;
/// The maximum number of entities that are read for one page, hidden ones included.
const MAX_SCANNED_PER_PAGE: usize = 20_000;
/// The maximum size in bytes of stored values that are read for one page, hidden ones included. The
/// entity that reaches this limit is the last.
const MAX_READ_BYTES_PER_PAGE: usize = 64 * 1_024 * 1_024;
/// The maximum size in bytes of the items of a page. The item that reaches this limit is the last.
/// An item that exceeds it alone gets a page of its own.
pub(crate) const PAGE_BYTES: usize = 8 * 1_024 * 1_024;

/// A request for one page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageRequest {
    /// Only keys that begin with this text.
    pub prefix: String,
    /// The `next` of the previous page.
    pub after: Option<String>,
    /// The maximum number of items in the page.
    pub limit: usize,
}

/// A page of a list. The protocol has rendered each item to bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page<P = String> {
    /// The rendered items, in the order of the list.
    pub items: Vec<Vec<u8>>,
    /// Where the next page begins, if there is one.
    pub next: Option<P>,
}

/// A page that is being filled.
#[derive(Debug, Default)]
pub struct PageBuilder {
    limit: usize,
    items: Vec<Vec<u8>>,
    bytes: usize,
    scanned: usize,
    read_bytes: usize,
    last: Option<String>,
    has_more: bool,
    failure: Option<ServiceError>,
}

impl PageBuilder {
    /// An empty page for at most `limit` items.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    /// Adds the item at `cursor` if the page is not full. `render` returns its bytes, or `None` if
    /// it is hidden. Breaks when the page is complete.
    pub fn take(
        &mut self,
        cursor: &str,
        render: impl FnOnce() -> Result<Option<Vec<u8>>, ServiceError>,
    ) -> ControlFlow<()> {
        if self.scanned == MAX_SCANNED_PER_PAGE || self.read_bytes >= MAX_READ_BYTES_PER_PAGE {
            self.has_more = true;
            return ControlFlow::Break(());
        }
        self.scanned += 1;
        let is_full = self.items.len() == self.limit || self.bytes >= PAGE_BYTES;
        match render() {
            Err(error) => {
                self.failure = Some(error);
                return ControlFlow::Break(());
            }
            Ok(None) => {}
            Ok(Some(item)) if is_full || (self.bytes > 0 && item.len() > PAGE_BYTES) => {
                self.has_more = true;
                return ControlFlow::Break(());
            }
            Ok(Some(item)) => {
                self.bytes += item.len();
                self.items.push(item);
            }
        }
        self.last = Some(cursor.to_owned());
        ControlFlow::Continue(())
    }

    /// Fills the page from sorted, disjoint ranges of keys. `scan` adds the items of one range.
    pub fn fill(
        &mut self,
        ranges: &[Limit],
        after: Option<&str>,
        mut scan: impl FnMut(&mut Self, &Limit, &Listing<'_>) -> Result<(), ServiceError>,
    ) -> Result<(), ServiceError> {
        for range in ranges {
            if self.is_complete() {
                break;
            }
            scan(
                self,
                range,
                &Listing::new(range.collection, &range.prefix, after),
            )?;
        }
        Ok(())
    }

    /// Returns true if the page takes no more items.
    const fn is_complete(&self) -> bool {
        self.has_more || self.failure.is_some()
    }

    /// Counts the bytes that were read for an item, shown or hidden.
    pub fn count(&mut self, entity: &Entity) {
        self.count_bytes(entity.encoded_bytes());
    }

    /// Like [`Self::count`], for an item with several entities.
    pub(crate) const fn count_bytes(&mut self, bytes: usize) {
        self.read_bytes += bytes;
    }

    /// Returns the page, or the error of an item that could not be read.
    pub fn finish(self) -> Result<Page, ServiceError> {
        let items = self.items;
        let next = self.last.filter(|_| self.has_more);
        self.failure.map_or(Ok(Page { items, next }), Err)
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{Dot, ReplicaId, Seq, Timestamp};
    use grapevine_model::kv;

    use super::*;

    #[test]
    fn a_list_of_large_values_stops_at_its_read_limit() {
        let dot = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
        let value = kv::encode("text/plain", &vec![0; 8 * 1_024 * 1_024], None)
            .expect("the value is small enough");
        let mut entity = Entity::default();
        for cell in kv::put(&entity, value, dot, Timestamp::ZERO) {
            entity.merge_cell(cell);
        }
        let mut page = PageBuilder::new(1_000);
        let mut visited = 0;
        while page
            .take(&format!("k{visited}"), || Ok(Some(b"{}".to_vec())))
            .is_continue()
        {
            page.count(&entity);
            visited += 1;
        }
        assert_eq!(visited, 8, "8 MiB each");
        let page = page.finish().expect("every item was rendered");
        assert_eq!(page.next.as_deref(), Some("k7"));
    }
}
