//! Finds contacts that may be the same person: they share a phone number, an e-mail address or a
//! name.

use std::{mem, ops::ControlFlow};

use grapevine_api::{ContactName, DuplicateReason as Reason, Duplicates};
use grapevine_contacts::{Contact, IndexList, read_contact};
use grapevine_store::{Rows, StoreError};
use serde::{Deserialize, Serialize};

use super::walk::{
    Budget, CONTACT_WORK, FoundContact, VisitOutcome, after_prefix, load_contact, walk,
};

/// Maximum number of contacts that one group lists.
pub(crate) const MAX_DUPLICATES_PER_GROUP: usize = 100;

const fn list(reason: Reason) -> IndexList {
    match reason {
        Reason::Phone => IndexList::Phones,
        Reason::Email => IndexList::Emails,
        Reason::Name => IndexList::Names,
    }
}

/// The end of a page: all groups up to `value` were visited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicateCursor {
    reason: Reason,
    value: String,
}

/// Calls `visit` for each group after `after`: first by phone number, then by e-mail address, then
/// by name. Returns the cursor after which the next page begins, or `None` if this was the last
/// page.
///
/// Cost: one index row for each number, address and name, and one seek for each contact that is
/// listed.
pub fn list_duplicates<E: From<StoreError>>(
    rows: &dyn Rows,
    mut after: Option<DuplicateCursor>,
    visit: &mut dyn FnMut(Duplicates) -> Result<VisitOutcome, E>,
) -> Result<Option<DuplicateCursor>, E> {
    let mut budget = Budget::new();
    let first = after.as_ref().map(|cursor| cursor.reason);
    for reason in Reason::ALL {
        if first.is_some_and(|first| reason < first) {
            continue;
        }
        let mut cursor = after.take().unwrap_or(DuplicateCursor {
            reason,
            value: String::new(),
        });
        while let Some(step) = next_shared(rows, &cursor, &mut budget)? {
            let value = match step {
                Step::Shared(value) => value,
                Step::Spent(value) => return Ok(Some(DuplicateCursor { reason, value })),
            };
            let group = read_group(rows, reason, &value, &mut budget)?;
            if group.contacts.len() > 1 && visit(group)? == VisitOutcome::Full {
                return Ok(Some(cursor));
            }
            cursor.value = value;
        }
    }
    Ok(None)
}

/// The result of the search for the next value that several contacts share.
enum Step {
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
) -> Result<Option<Step>, StoreError> {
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
            return Ok(ControlFlow::Break(Step::Shared(mem::take(&mut current))));
        }
        if !budget.spend(1) {
            return Ok(ControlFlow::Break(Step::Spent(mem::take(&mut current))));
        }
        row.first.clone_into(&mut current);
        Ok::<_, StoreError>(ControlFlow::Continue(()))
    })
}

fn read_group(
    rows: &dyn Rows,
    reason: Reason,
    value: &str,
    budget: &mut Budget,
) -> Result<Duplicates, StoreError> {
    let start = list(reason).start(value, false);
    let mut group = Duplicates {
        reason,
        value: value.to_owned(),
        contacts: Vec::new(),
        more: false,
    };
    let end = after_prefix(&start);
    walk(rows, &start, &end, &mut |_, row| {
        if group.contacts.len() == MAX_DUPLICATES_PER_GROUP {
            group.more = true;
            return Ok(ControlFlow::Break(()));
        }
        budget.spend(CONTACT_WORK);
        let contact =
            load_contact(rows, row.id, budget)?.filter(|contact| has(contact, reason, value));
        group
            .contacts
            .extend(contact.and_then(|FoundContact { id, entity, .. }| {
                let Contact { id, name, .. } = read_contact(id.key(), &entity)?;
                Some(ContactName { id, name })
            }));
        Ok::<_, StoreError>(ControlFlow::Continue(()))
    })?;
    Ok(group)
}

fn has(contact: &FoundContact, reason: Reason, value: &str) -> bool {
    let terms = &contact.terms;
    match reason {
        Reason::Phone => terms.phones.contains(value),
        Reason::Email => terms.emails.contains(value),
        Reason::Name => terms.name == value,
    }
}
