//! Finds contacts that may be the same person: they share a phone number, an e-mail address or a
//! name. [`duplicate_sets`] decides which of them belong together.

use std::{mem, ops::ControlFlow};

use grapevine_api::{ContactName, DuplicateReason as Reason, Duplicates};
use grapevine_contacts_model::{Contact, IndexList, duplicate_sets, read_contact};
use grapevine_store::{Rows, StoreError};
use serde::{Deserialize, Serialize};

use super::walk::{
    Budget, CONTACT_WORK, FoundContact, after_prefix, load_contact, walk, walk_prefix,
};

/// Maximum number of contacts that one set lists.
pub(crate) const MAX_DUPLICATES_PER_SET: usize = 100;

const fn list(reason: Reason) -> IndexList {
    match reason {
        Reason::Phone => IndexList::Phones,
        Reason::Email => IndexList::Emails,
        Reason::Name => IndexList::Names,
    }
}

/// The end of a page: all sets up to `value` were visited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicateCursor {
    reason: Reason,
    value: String,
    /// The number of visited sets of the next value.
    visited: usize,
}

/// Calls `visit` for each set after `after`: first by phone number, then by e-mail address, then
/// by name. Returns the cursor after which the next page begins, or `None` if this was the last
/// page.
///
/// Cost: one index row for each number, address and name, and one seek for each contact that is
/// listed.
pub fn list_duplicates(
    rows: &dyn Rows,
    mut after: Option<DuplicateCursor>,
    visit: &mut dyn FnMut(Duplicates) -> ControlFlow<()>,
) -> Result<Option<DuplicateCursor>, StoreError> {
    let mut budget = Budget::new();
    let first = after.as_ref().map(|cursor| cursor.reason);
    for reason in Reason::ALL
        .into_iter()
        .filter(|reason| Some(*reason) >= first)
    {
        let mut cursor = after.take().unwrap_or(DuplicateCursor {
            reason,
            value: String::new(),
            visited: 0,
        });
        while let Some(step) = next_shared(rows, &cursor, &mut budget)? {
            let value = match step {
                ScanEnd::Shared(value) => value,
                ScanEnd::Spent(value) => return Ok(Some(DuplicateCursor { value, ..cursor })),
            };
            let sets = read_sets(rows, reason, &value, &mut budget)?;
            for set in sets.into_iter().skip(cursor.visited) {
                if visit(set).is_break() {
                    return Ok(Some(cursor));
                }
                cursor.visited += 1;
            }
            cursor.value = value;
            cursor.visited = 0;
        }
    }
    Ok(None)
}

/// The result of the search for the next value that several contacts share.
enum ScanEnd {
    /// The value that was found.
    Shared(String),
    /// The page has used up its work. All values up to this one were checked.
    Spent(String),
}

/// Finds the next value after `cursor` that several contacts share.
fn next_shared(
    rows: &dyn Rows,
    cursor: &DuplicateCursor,
    budget: &mut Budget,
) -> Result<Option<ScanEnd>, StoreError> {
    let list = list(cursor.reason);
    let from = after_prefix(&list.start(&cursor.value, false));
    let end = after_prefix(&list.start("", true));
    let mut current = cursor.value.clone();
    walk(rows, &from, &end, &mut |_, row| {
        // Contacts without a name do not share one.
        if row.first.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        if row.first == current {
            return Ok(ControlFlow::Break(ScanEnd::Shared(mem::take(&mut current))));
        }
        if !budget.spend(1) {
            return Ok(ControlFlow::Break(ScanEnd::Spent(mem::take(&mut current))));
        }
        row.first.clone_into(&mut current);
        Ok(ControlFlow::Continue(()))
    })
}

/// Returns the sets among the contacts that share `value`.
fn read_sets(
    rows: &dyn Rows,
    reason: Reason,
    value: &str,
    budget: &mut Budget,
) -> Result<Vec<Duplicates>, StoreError> {
    let start = list(reason).start(value, false);
    let mut contacts = Vec::new();
    let more = walk_prefix(rows, &start, &mut |_, row| {
        if contacts.len() == MAX_DUPLICATES_PER_SET {
            return Ok(ControlFlow::Break(()));
        }
        budget.spend(CONTACT_WORK);
        let found = load_contact(rows, row.id, budget)?.filter(|found| has(found, reason, value));
        contacts.extend(found.and_then(|found| read_contact(row.id, &found.entity)));
        Ok(ControlFlow::Continue(()))
    })?;
    let name = |contact: &Contact| ContactName {
        id: contact.id.clone(),
        name: contact.name.clone(),
    };
    let sets = duplicate_sets(&contacts, reason, value).into_iter();
    let sets = sets.map(|set| Duplicates {
        reason,
        value: value.to_owned(),
        more: more.is_some() && set.len() == contacts.len(),
        contacts: set.into_iter().map(name).collect(),
    });
    Ok(sets.collect())
}

fn has(contact: &FoundContact, reason: Reason, value: &str) -> bool {
    let terms = &contact.terms;
    match reason {
        Reason::Phone => terms.phones.contains(value),
        Reason::Email => terms.emails.contains(value),
        Reason::Name => terms.name == value,
    }
}
