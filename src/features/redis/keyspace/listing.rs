//! Lists of keys, and of the members of a set.

use grapevine_model::{Collection, EntityId, Role, set::SetKey};
use grapevine_service::{Page, PageRequest, Reader, ServiceError};

use super::lookup::{KeyEntities, LookupScope, SnapshotData, at};

/// Lists the keys in `collection` that `includes` accepts, each as its bytes. The collection is
/// one of [`grapevine_model::KEY_COLLECTIONS`]. A key that several collections have is listed in
/// the one that it shows.
pub(crate) async fn key_names(
    reader: Reader,
    collection: Collection,
    request: PageRequest,
    includes: impl Fn(&str) -> bool + Send + 'static,
) -> Result<Page, ServiceError> {
    let local_scope = reader.caller.rights().local_scope();
    if !local_scope.overlaps(Role::Read, collection) {
        return Ok(Page::default());
    }
    if collection == Collection::Sets {
        let owned = reader.clone();
        let sets = reader.sets(request, false, move |set| {
            let id = EntityId::new(Collection::Kv, set.key.as_str())?;
            let is_visible =
                includes(&set.key) && visible_collection(&owned, &id)? == Some(collection);
            let name = if is_visible { set.key.as_bytes() } else { &[] };
            Ok(name.to_vec())
        });
        let mut page = sets.await?;
        // Hidden ones are empty, and no key is.
        page.items.retain(|name| !name.is_empty());
        return Ok(page);
    }
    reader
        .list(collection, request, move |reader, id, entity| {
            let is_visible = includes(id.key())
                && entity.is_visible()
                && visible_collection(reader, &at(id, Collection::Kv))? == Some(collection);
            Ok(is_visible.then(|| id.key().as_bytes().to_vec()))
        })
        .await
}

/// Returns true if a key has no other type than that of a set.
pub(crate) async fn can_be_set(reader: &Reader, set: &SetKey) -> Result<bool, ServiceError> {
    reader.caller.rights().check(&set.id())?;
    let id = EntityId::new(Collection::Kv, set.text())?;
    let collection = reader.view.resolve(|| visible_collection(reader, &id));
    Ok(collection
        .await?
        .is_none_or(|collection| collection == Collection::Sets))
}

/// Returns the collection that has what a key shows.
fn visible_collection(reader: &Reader, id: &EntityId) -> Result<Option<Collection>, ServiceError> {
    let read_bytes = &mut 0;
    let source = &mut SnapshotData::new(reader, read_bytes);
    let entities = KeyEntities::find(id, source, LookupScope::Visible)?;
    Ok(entities.visible(source)?.collection())
}
