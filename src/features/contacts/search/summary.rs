//! Counts the contacts and the members of each group. It reads only the index.

use std::ops::ControlFlow;

use grapevine_api::{ContactsSummary, GroupSize};
use grapevine_contacts_model::{IndexList, IndexRow};
use grapevine_store::{Rows, StoreError};

use super::walk::walk_prefix;

/// Maximum number of rows that a summary reads of each list.
const MAX_COUNTED_ROWS: usize = 1_000_000;
/// Maximum number of groups in a summary.
const MAX_GROUPS: usize = 1_000;

/// Returns the number of contacts, and the groups with their sizes.
pub(crate) fn summarize(rows: &dyn Rows) -> Result<ContactsSummary, StoreError> {
    let mut contacts = 0;
    let mut groups = Vec::<GroupSize>::new();
    let more_contacts = count(rows, IndexList::Names, &mut |_| {
        contacts += 1;
        ControlFlow::Continue(())
    })?;
    let more_groups = count(rows, IndexList::Groups, &mut |row| {
        if let Some(group) = groups.last_mut().filter(|group| group.name == row.first) {
            group.contacts += 1;
        } else if groups.len() == MAX_GROUPS {
            return ControlFlow::Break(());
        } else {
            let name = row.first.to_owned();
            groups.push(GroupSize { name, contacts: 1 });
        }
        ControlFlow::Continue(())
    })?;
    Ok(ContactsSummary {
        contacts,
        groups,
        more: more_contacts || more_groups,
    })
}

/// Calls `visit` for the rows of `list`. Returns true if rows are left.
fn count(
    rows: &dyn Rows,
    list: IndexList,
    visit: &mut dyn FnMut(IndexRow<'_>) -> ControlFlow<()>,
) -> Result<bool, StoreError> {
    let start = list.start("", true);
    let mut counted = 0;
    let stopped = walk_prefix(rows, &start, &mut |_, row| {
        counted += 1;
        Ok(if counted > MAX_COUNTED_ROWS {
            ControlFlow::Break(())
        } else {
            visit(row)
        })
    })?;
    Ok(stopped.is_some())
}
