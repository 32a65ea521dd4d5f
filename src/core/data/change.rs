//! Shows an entity as a *change*: the form in which clients that follow the data get it.

use std::sync::Arc;

use bytes::Bytes;
use grapevine_api::Change;
use grapevine_crdt::raw::Entity;
use grapevine_model::{
    Collection, EntityId, SharedFolders, map::Map, offline_edit::without_duplicates,
};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::{Features, VersionSigner};

/// The largest key-value that is sent with its bytes.
const MAX_INLINE_BYTES: usize = 65_536;

/// A larger change is sent without its value.
const MAX_CHANGE_BYTES: usize = 1_048_576;

/// A change whose value is printed already.
pub type RawChange = Change<Box<RawValue>>;

/// Returns the change of the entity `id`, which now has `value` or was deleted.
pub fn raw_change(id: &EntityId, value: Option<impl Serialize>) -> RawChange {
    let print = |value| to_raw_value(&value).expect("each value of the API has a JSON text");
    Change::new(id.collection().name(), id.key(), value.map(print))
}

/// The inputs from which a collection shows the value of a change.
pub struct ChangeFormat<'a> {
    /// Signs the version in the value.
    pub signer: &'a VersionSigner,
    /// A value whose deadline is earlier is shown as deleted (milliseconds since 1970).
    pub now_ms: u64,
    /// A larger key-value is shown without its bytes.
    pub max_value_bytes: usize,
}

/// Shows the changes of all collections. Cheap to clone.
#[derive(Clone)]
pub struct ChangeRenderer {
    /// The entities of a feature that is not among them are shown without their values.
    pub features: Features,
    /// Signs the versions in the values.
    pub signer: VersionSigner,
    /// Says which maps are guards.
    pub folders: Arc<SharedFolders>,
}

impl ChangeRenderer {
    /// Returns the change of an entity, with its current value; `None` if it is not for users.
    /// A key-value with more than `max_value_bytes` is shown without its bytes.
    #[must_use]
    pub fn change(
        &self,
        id: &EntityId,
        entity: &Entity,
        now_ms: u64,
        max_value_bytes: usize,
    ) -> Option<RawChange> {
        // An offline client would base its next edits on a value that it has replaced itself.
        let entity = without_duplicates(id.collection(), entity);
        let entity = &*self.folders.visible(id, &entity, now_ms);
        let Some(collection) = self.features.collection_type(id.collection()) else {
            return id.collection().is_of_users().then(|| Change {
                deleted: !entity.is_visible(),
                ..Change::new(id.collection().name(), id.key(), None)
            });
        };
        let signer = &self.signer;
        collection.change(
            id,
            entity,
            &ChangeFormat {
                signer,
                now_ms,
                max_value_bytes,
            },
        )
    }

    /// Returns the JSON of a change for a live stream; `None` if the entity is not for users.
    #[must_use]
    pub fn event(
        &self,
        id: &EntityId,
        entity: &Entity,
        is_local: bool,
        now_ms: u64,
    ) -> Option<Bytes> {
        // All listeners wait for this, so it does not even read a map that is too large.
        let is_too_large = id.collection() == Collection::Maps
            && entity.encoded_bytes() - entity.tombstone_bytes() > MAX_CHANGE_BYTES;
        let mut change = if is_too_large {
            Change {
                deleted: Map::read(entity, now_ms).is_none(),
                ..Change::new(id.collection().name(), id.key(), None)
            }
        } else {
            self.change(id, entity, now_ms, MAX_INLINE_BYTES)?
        };
        change.local = is_local;
        let mut json = serde_json::to_vec(&change).ok()?;
        if json.len() > MAX_CHANGE_BYTES {
            change.value = None;
            json = serde_json::to_vec(&change).ok()?;
        }
        Some(json.into())
    }
}
