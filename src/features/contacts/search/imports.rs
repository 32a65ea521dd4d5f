//! Finds imports, and the contacts that they created.

use std::ops::ControlFlow;

use grapevine_api::ImportInfo;
use grapevine_contacts_model::{ImportId, IndexList, import_mark::ImportMark};
use grapevine_store::{Rows, StoreError};

use super::walk::{after_prefix, stored_contact, walk, walk_prefix};

/// After this many index rows, a page begins no further import.
const MAX_COUNTED_ROWS: usize = 1_000_000;

/// The index rows of one import.
struct ImportRows {
    sort_key: String,
    first_contact: String,
    count: usize,
}

/// Returns up to `limit` imports that still have contacts, the newest first, and the cursor of the
/// next page. Cost: one index row for each of their contacts.
pub(crate) fn list_imports(
    rows: &dyn Rows,
    after: Option<&str>,
    limit: usize,
) -> Result<(Vec<ImportInfo>, Option<String>), StoreError> {
    let from = after_prefix(&IndexList::Imports.start(after.unwrap_or_default(), false));
    let to = after_prefix(&IndexList::Imports.start("", true));
    let mut found = Vec::<ImportRows>::new();
    let mut counted = 0;
    let next = walk(rows, &from, &to, &mut |_, row| {
        counted += 1;
        let is_full = found.len() >= limit || counted > MAX_COUNTED_ROWS;
        match found.last_mut() {
            Some(last) if last.sort_key == row.first => last.count += 1,
            Some(last) if is_full => return Ok(ControlFlow::Break(last.sort_key.clone())),
            _ => found.push(ImportRows {
                sort_key: row.first.to_owned(),
                first_contact: row.id.to_owned(),
                count: 1,
            }),
        }
        Ok(ControlFlow::Continue(()))
    })?;
    let mut imports = Vec::new();
    for import in found {
        let entity = stored_contact(rows, &import.first_contact)?;
        let mut marks = ImportMark::read_all(&entity);
        if let Some(mark) = marks.find(|mark| mark.import.sort_key() == import.sort_key) {
            imports.push(ImportInfo {
                id: mark.import.to_string(),
                name: mark.file_name,
                at: mark.import.started_at(),
                created: import.count,
            });
        }
    }
    Ok((imports, next))
}

/// Returns true if `import` created a contact that still exists or is in the trash.
pub(crate) fn has_import(rows: &dyn Rows, import: ImportId) -> Result<bool, StoreError> {
    for list in [IndexList::Imports, IndexList::ImportsInTrash] {
        let start = list.start(&import.sort_key(), false);
        if walk_prefix(rows, &start, &mut |_, _| Ok(ControlFlow::Break(())))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns up to `limit` ids of contacts that `import` created, beginning after the id `after`.
pub(crate) fn imported_contacts(
    rows: &dyn Rows,
    import: ImportId,
    after: &str,
    limit: usize,
) -> Result<Vec<String>, StoreError> {
    let start = IndexList::Imports.start(&import.sort_key(), false);
    let from = [&start, after.as_bytes(), &[0]].concat();
    let mut ids = Vec::new();
    walk(rows, &from, &after_prefix(&start), &mut |_, row| {
        if ids.len() == limit {
            return Ok(ControlFlow::Break(()));
        }
        ids.push(row.id.to_owned());
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(ids)
}
