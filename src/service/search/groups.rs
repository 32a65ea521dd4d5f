//! The members of groups, and the cards of groups.

use std::{collections::BTreeSet, ops::ControlFlow};

use grapevine_contacts::IndexList;
use grapevine_store::{Rows, StoreError};

use super::walk::{after_prefix, walk};

/// Returns the ids of the contacts in a group.
pub(crate) fn group_members(rows: &dyn Rows, group: &str) -> Result<BTreeSet<String>, StoreError> {
    ids(rows, IndexList::Groups, group)
}

/// Returns the ids of the cards that address book programs have made for a group. With a `UID`
/// after `AWAITED`: those that wait for a contact with it.
pub(crate) fn group_cards(rows: &dyn Rows, group: &str) -> Result<BTreeSet<String>, StoreError> {
    ids(rows, IndexList::GroupCards, group)
}

fn ids(rows: &dyn Rows, list: IndexList, first: &str) -> Result<BTreeSet<String>, StoreError> {
    let start = list.start(first, false);
    let mut ids = BTreeSet::new();
    walk(rows, &start, &after_prefix(&start), &mut |_, row| {
        ids.insert(row.id.to_owned());
        Ok::<_, StoreError>(ControlFlow::<()>::Continue(()))
    })?;
    Ok(ids)
}
