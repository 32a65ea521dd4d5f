//! Lists of keys, and of the members of a set.

use grapevine_model::{Collection, EntityId, set::SetKey};

use grapevine_service::{Page, PageRequest, Reader, ServiceError};

use super::{
    KeyType,
    lookup::{KeyEntities, LookupScope, SnapshotData, at},
};

/// Lists the keys in `collection` that `includes` accepts, each as its bytes. The collection is
/// one of [`grapevine_model::KEY_COLLECTIONS`]. A key that several collections have is listed in the one that it
/// shows.
pub(crate) async fn key_names(
    reader: Reader,
    collection: Collection,
    request: PageRequest,
    includes: impl Fn(&str) -> bool + Send + 'static,
) -> Result<Page, ServiceError> {
    let limit = reader.caller.limit();
    if limit.is_some_and(|limit| limit.collection != collection) {
        return Ok(Page::default());
    }
    if collection == Collection::Sets {
        let owned = reader.clone();
        let sets = reader.sets(request, move |set| {
            let id = EntityId::new(Collection::Kv, set.key.as_str());
            let id = id.map_err(|error| ServiceError::key("key", error))?;
            let is_visible = includes(&set.key) && shows(&owned, &id, collection)?;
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
                && shows(reader, &at(id, Collection::Kv), collection)?;
            Ok(is_visible.then(|| id.key().as_bytes().to_vec()))
        })
        .await
}

/// Returns true if a key has no other type than that of a set.
pub(crate) async fn can_be_set(reader: &Reader, set: &SetKey) -> Result<bool, ServiceError> {
    reader.caller.check(&set.id())?;
    let id = EntityId::new(Collection::Kv, set.text());
    let id = id.map_err(|error| ServiceError::key("key", error))?;
    let key_type = reader
        .view
        .resolve(|| Ok(find(reader, &id)?.visible().key_type()));
    Ok(key_type
        .await?
        .is_none_or(|key_type| key_type == KeyType::Set))
}

/// Returns true if a key shows what `collection` has.
fn shows(reader: &Reader, id: &EntityId, collection: Collection) -> Result<bool, ServiceError> {
    let entities = find(reader, id)?;
    Ok(entities.visible().collection() == Some(collection))
}

fn find(reader: &Reader, id: &EntityId) -> Result<KeyEntities, ServiceError> {
    let mut source = SnapshotData {
        reader,
        read_bytes: &mut 0,
    };
    KeyEntities::find(id, &mut source, LookupScope::Visible)
}
