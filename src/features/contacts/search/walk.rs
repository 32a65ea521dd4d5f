//! Walks the index: limits the work of a page, and reads the contact that a row names.

use std::ops::ControlFlow;

use grapevine_contacts_model::{ContactTerms, IndexList, IndexRow};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId};
use grapevine_store::{Rows, StoreError, Table, read_entity, require_intact};

/// Maximum work of one page, in units: an index row costs 1, a contact that is read costs
/// `CONTACT_WORK`, and 1 more for each KiB that it holds.
pub(crate) const MAX_WORK_PER_PAGE: usize = 50_000;
/// The work of reading a contact.
pub(super) const CONTACT_WORK: usize = 10;

/// Adds the contact with this id to a page. `Break` means that the page is full, and the contact
/// begins the next one.
pub(super) type VisitContact<'a> = dyn FnMut(&str, &Entity) -> ControlFlow<()> + 'a;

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
    let entity = stored_contact(rows, id)?;
    let values = entity.cells().filter_map(|(_, cell)| cell.bytes());
    budget.spend(values.map(<[u8]>::len).sum::<usize>() / 1_024);
    Ok(ContactTerms::from_entity(&entity).map(|terms| FoundContact { entity, terms }))
}

/// Gets the key of a row and its content. `Break` ends the walk.
pub(super) type Visit<'a, T> =
    dyn FnMut(&[u8], IndexRow<'_>) -> Result<ControlFlow<T>, StoreError> + 'a;

/// Fails if a contact is damaged, because the index then lacks its rows.
pub(super) fn require_complete_index(rows: &dyn Rows) -> Result<(), StoreError> {
    require_intact(rows, |id| id.collection() == Collection::Contacts)
}

/// Calls `visit` for each index row with `from <= key < to`, until it breaks.
/// Returns the value of the break, or `None` at the end of the range.
pub(super) fn walk<T>(
    rows: &dyn Rows,
    from: &[u8],
    to: &[u8],
    visit: &mut Visit<'_, T>,
) -> Result<Option<T>, StoreError> {
    require_complete_index(rows)?;
    let mut ended = Ok(None);
    rows.scan(Table::Search.range(from, to), &mut |key, _| {
        let Some(row) = IndexRow::read(key) else {
            return ControlFlow::Continue(());
        };
        match visit(key, row) {
            Ok(ControlFlow::Continue(())) => return ControlFlow::Continue(()),
            Ok(ControlFlow::Break(value)) => ended = Ok(Some(value)),
            Err(error) => ended = Err(error),
        }
        ControlFlow::Break(())
    })?;
    ended
}

/// Like [`walk`], for the rows that begin with `prefix`.
pub(super) fn walk_prefix<T>(
    rows: &dyn Rows,
    prefix: &[u8],
    visit: &mut Visit<'_, T>,
) -> Result<Option<T>, StoreError> {
    walk(rows, prefix, &after_prefix(prefix), visit)
}

/// Returns what `read` makes of each row that begins with `prefix`.
pub(super) fn collect_rows<T>(
    rows: &dyn Rows,
    prefix: &[u8],
    read: fn(IndexRow<'_>) -> Option<T>,
) -> Result<Vec<T>, StoreError> {
    let mut items = Vec::new();
    walk_prefix::<()>(rows, prefix, &mut |_, row| {
        items.extend(read(row));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(items)
}

/// Returns true if `list` is not empty. With a layout, that fetches a short list as a whole, and
/// later lookups in it need no calls.
pub(crate) fn has_rows(rows: &dyn Rows, list: IndexList) -> Result<bool, StoreError> {
    let start = list.start("", true);
    Ok(walk_prefix(rows, &start, &mut |_, _| Ok(ControlFlow::Break(())))?.is_some())
}

/// Reads the contact or group `id`, also a deleted one. The entity is empty if there is none.
pub(crate) fn stored_contact(rows: &dyn Rows, id: &str) -> Result<Entity, StoreError> {
    // An invalid id names no contact.
    let Ok(id) = EntityId::new(Collection::Contacts, id) else {
        return Ok(Entity::default());
    };
    Ok(read_entity(rows, &id)?.unwrap_or_default())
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
