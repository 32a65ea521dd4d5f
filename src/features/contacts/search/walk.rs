//! Walks the index: limits the work of a page, and reads the contact that a row names.

use std::ops::ControlFlow;

use grapevine_contacts_model::{ContactTerms, IndexList, IndexRow};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId};
use grapevine_store::{Rows, StoreError, Table, read_entity};

/// Maximum work of one page, in units: an index row costs 1, a contact that is read costs
/// `CONTACT_WORK`, and 1 more for each KiB that it holds.
pub(crate) const MAX_WORK_PER_PAGE: usize = 50_000;
/// The work of reading a contact.
pub(super) const CONTACT_WORK: usize = 10;

/// The response of a visitor to a contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VisitOutcome {
    /// The contact is on the page.
    Yes,
    /// The page is full. The contact begins the next page.
    Full,
}

/// The work that is left for a page.
#[derive(Debug)]
pub(super) struct Budget(usize);

impl Budget {
    pub(super) const fn new() -> Self {
        Self(MAX_WORK_PER_PAGE)
    }

    /// Spends `work`. Returns false if less than that was left.
    pub(super) const fn spend(&mut self, work: usize) -> bool {
        let enough = self.0 >= work;
        self.0 = self.0.saturating_sub(work);
        enough
    }
}

/// The contact that a row names.
pub(super) struct FoundContact {
    pub(super) id: EntityId,
    pub(super) entity: Entity,
    pub(super) terms: ContactTerms,
}

/// Reads the contact `id`; `None` if it is not visible. A page may exceed its limit by the size of
/// one contact.
pub(super) fn load_contact(
    rows: &dyn Rows,
    id: &str,
    budget: &mut Budget,
) -> Result<Option<FoundContact>, StoreError> {
    // An invalid id names no contact.
    let Ok(id) = EntityId::new(Collection::Contacts, id) else {
        return Ok(None);
    };
    let Some(entity) = read_entity(rows, &id)? else {
        return Ok(None);
    };
    let values = entity.cells().filter_map(|(_, cell)| cell.bytes());
    budget.spend(values.map(<[u8]>::len).sum::<usize>() / 1_024);
    Ok(ContactTerms::from_entity(&entity).map(|terms| FoundContact { id, entity, terms }))
}

/// Gets the key of a row and its content. `Break` ends the walk.
pub(super) type Visit<'a, T, E> = dyn FnMut(&[u8], IndexRow<'_>) -> Result<ControlFlow<T>, E> + 'a;

/// Calls `visit` for each index row with `from <= key < to`, until it breaks.
/// Returns the value of the break, or `None` at the end of the range.
pub(super) fn walk<T, E: From<StoreError>>(
    rows: &dyn Rows,
    from: &[u8],
    to: &[u8],
    visit: &mut Visit<'_, T, E>,
) -> Result<Option<T>, E> {
    let mut ended = Ok(None);
    rows.scan(Table::Search, from, false, to, &mut |key, _| {
        let Some(row) = IndexRow::read(key) else {
            return ControlFlow::Continue(());
        };
        match visit(key, row) {
            Ok(ControlFlow::Continue(())) => return ControlFlow::Continue(()),
            Ok(ControlFlow::Break(value)) => ended = Ok(Some(value)),
            Err(error) => ended = Err(error),
        }
        ControlFlow::Break(())
    })
    .map_err(E::from)?;
    ended
}

/// Reads the start of `list`. With a layout, that fetches a short list as a whole, and later
/// lookups in it need no calls.
pub(crate) fn read_first_rows(rows: &dyn Rows, list: IndexList) -> Result<(), StoreError> {
    let start = list.start("", true);
    let end = after_prefix(&start);
    rows.scan(Table::Search, &start, false, &end, &mut |_, _| {
        ControlFlow::Break(())
    })
}

/// Returns the first key after all keys that begin with `prefix`. At least one byte of `prefix`
/// must be less than 255.
pub(super) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            break;
        }
    }
    end
}
