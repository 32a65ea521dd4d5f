//! Deleted contacts and groups, the latest deletion first.

use grapevine_contacts_model::{
    IndexList,
    trash::{Deletion, sort_key},
};
use grapevine_crdt::raw::{Entity, Timestamp};
use grapevine_service::{Page, PageBuilder, ServiceError};
use grapevine_store::Rows;

use super::walk::{after_prefix, stored_contact, walk};

/// Returns the bytes of an item, or `None` to leave it out.
type Render<'a> = dyn Fn(&str, &Entity, Deletion) -> Result<Option<Vec<u8>>, ServiceError> + 'a;

/// Fills `page` with what was deleted at `since` or later. `after` is the `next` of the previous
/// page.
pub(crate) fn list_trash(
    rows: &dyn Rows,
    since: Timestamp,
    after: Option<&str>,
    mut page: PageBuilder,
    render: &Render<'_>,
) -> Result<Page, ServiceError> {
    let from = IndexList::Trash.start(after.unwrap_or_default(), after.is_none());
    let to = after_prefix(&IndexList::Trash.start(&sort_key(since), false));
    walk(rows, &from, &to, &mut |_, row| {
        let entity = stored_contact(rows, row.id)?;
        let flow = page.take(&format!("{}\0{}", row.first, row.id), || {
            let deletion = Deletion::from_entity(&entity);
            deletion.map_or(Ok(None), |deletion| render(row.id, &entity, deletion))
        });
        page.count(&entity);
        Ok(flow)
    })?;
    page.finish()
}
