//! Lists contacts in sorted order: all of them, or those of one group.

use std::{collections::VecDeque, ops::ControlFlow};

use grapevine_contacts_model::{ContactOrder, IndexList, OrderRow};
use grapevine_store::{Rows, StoreError, Table};

use super::walk::{Budget, CONTACT_WORK, VisitContact, after_prefix, load_contact, walk_prefix};

/// A group of at most this many contacts is read and sorted on request. For a larger group, the
/// sorted list of all contacts is read and filtered.
const MAX_SORTED: usize = 1_000;
/// How many rows of a list are read at once.
const ROWS_AT_ONCE: usize = 64;

/// Calls `visit` for each contact after the sort key `after` in `order`; with a `group`, only for
/// its contacts. Returns the sort key after which the next page begins, or `None` if this was the
/// last page.
///
/// Cost: one seek, and one for each contact. For a small group: one for each contact of the group.
pub fn list_contacts(
    rows: &dyn Rows,
    order: ContactOrder,
    group: Option<&str>,
    after: Option<&[u8]>,
    visit: &mut VisitContact<'_>,
) -> Result<Option<Vec<u8>>, StoreError> {
    let mut budget = Budget::new();
    let after = after.unwrap_or_default();
    let mut sort_keys = SortKeys {
        order,
        buffer: VecDeque::new(),
        from: Some(OrderRow::after(order.by, after)),
    };
    if let Some(group) = group {
        sort_keys.read_group(rows, group, after, &mut budget)?;
    }
    let mut last = after.to_vec();
    loop {
        let Some(sort_key) = sort_keys.next(rows, &mut budget)? else {
            return Ok(sort_keys.reached().map(|reached| reached.max(last)));
        };
        if !budget.spend(CONTACT_WORK) {
            return Ok(Some(last));
        }
        let id = sort_key.splitn(2, |byte| *byte == 0).nth(1);
        if let Some(Ok(id)) = id.map(str::from_utf8)
            && let Some(contact) = load_contact(rows, id, &mut budget)?
            && group.is_none_or(|group| contact.terms.groups.contains(group))
            && visit(id, &contact.entity).is_break()
        {
            return Ok(Some(last));
        }
        last = sort_key;
    }
}

/// The sort keys of contacts in sorted order.
struct SortKeys {
    order: ContactOrder,
    /// The sort keys that were read, and not yet returned.
    buffer: VecDeque<Vec<u8>>,
    /// The last row that was read; `None` if there are no more.
    from: Option<Vec<u8>>,
}

impl SortKeys {
    /// Reads the sort keys of a group's contacts in place of all others, unless the group is too
    /// large to be sorted on request.
    fn read_group(
        &mut self,
        rows: &dyn Rows,
        group: &str,
        after: &[u8],
        budget: &mut Budget,
    ) -> Result<(), StoreError> {
        let start = IndexList::Groups.start(group, false);
        let mut ids = Vec::new();
        let full = walk_prefix(rows, &start, &mut |_, row| {
            if ids.len() == MAX_SORTED {
                return Ok(ControlFlow::Break(()));
            }
            ids.push(row.id.to_owned());
            Ok(ControlFlow::Continue(()))
        })?;
        if full.is_some() {
            return Ok(());
        }
        let mut buffer = Vec::new();
        for id in ids {
            budget.spend(1);
            let sort_key = load_contact(rows, &id, budget)?
                .map(|contact| self.order.sort_key(&id, &contact.entity));
            buffer.extend(sort_key.filter(|sort_key| sort_key.as_slice() > after));
        }
        buffer.sort_unstable();
        self.buffer = buffer.into();
        self.from = None;
        Ok(())
    }

    /// Returns the next sort key; `None` at the end, or if the page has used up its work.
    fn next(
        &mut self,
        rows: &dyn Rows,
        budget: &mut Budget,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        while self.buffer.is_empty()
            && self.from.is_some()
            && budget.spend(ROWS_AT_ONCE)
            && let Some(from) = self.from.take()
        {
            self.read(rows, &from)?;
        }
        Ok(self.buffer.pop_front())
    }

    /// Returns the sort key up to which all rows were read; `None` if there are no more rows.
    fn reached(&self) -> Option<Vec<u8>> {
        let row = self.from.as_deref().map(OrderRow::read);
        row.map(|row| row.map_or_else(Vec::new, |row| row.sort_key.to_vec()))
    }

    /// Reads the next rows, and keeps those of the language.
    fn read(&mut self, rows: &dyn Rows, from: &[u8]) -> Result<(), StoreError> {
        super::walk::require_complete_index(rows)?;
        let mut read = 0;
        let end = after_prefix(&OrderRow::after(self.order.by, &[]));
        rows.scan(Table::Search.range_after(from, &end), &mut |key, _| {
            read += 1;
            if let Some(row) = OrderRow::read(key).filter(|row| row.is_in(self.order.locale)) {
                self.buffer.push_back(row.sort_key.to_vec());
            }
            if read < ROWS_AT_ONCE {
                return ControlFlow::Continue(());
            }
            self.from = Some(key.to_vec());
            ControlFlow::Break(())
        })
    }
}
