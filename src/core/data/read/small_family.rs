//! Reads all members of a small set, or all messages of a small topic, for an item of a list.
//!
//! A page has up to 1,000 such items, so the work for each one has a low limit.

use std::ops::ControlFlow;

use grapevine_crdt::raw::Entity;
use grapevine_model::EntityId;
use grapevine_store::{EntityRow, StoreError, break_if, break_on_error};

/// Maximum number of rows of a small family, deleted ones included.
const MAX_ROWS: usize = 128;
/// Maximum size of its stored values in bytes.
const MAX_BYTES: usize = 64 * 1_024;

type VisitRow<'a> = dyn FnMut(EntityId, EntityRow<'_>) -> ControlFlow<()> + 'a;

/// Returns the results of `read` for all rows that `list` visits; `None` if they are too many or too
/// large. It adds the size of the rows to `read_bytes` in both cases.
pub(crate) fn read_small_family<T>(
    read_bytes: &mut usize,
    list: impl FnOnce(&mut VisitRow<'_>) -> Result<(), StoreError>,
    read: impl Fn(&EntityId, &Entity) -> Result<Option<T>, StoreError>,
) -> Result<Option<Vec<T>>, StoreError> {
    let mut items = Vec::new();
    let mut rows = 0;
    let mut bytes = 0;
    let mut is_too_large = false;
    let mut visit = |id: EntityId, row: EntityRow<'_>| -> Result<_, StoreError> {
        if !row.is_hidden() {
            let entity = row.read()?;
            bytes += entity.encoded_bytes();
            items.extend(read(&id, &entity)?);
        }
        rows += 1;
        is_too_large = rows > MAX_ROWS || bytes > MAX_BYTES;
        Ok(break_if(is_too_large))
    };
    let mut result = Ok(());
    list(&mut |id, row| break_on_error(visit(id, row), &mut result))?;
    *read_bytes += bytes;
    result.map(|()| (!is_too_large).then_some(items))
}
