//! Replaces what a key has, whatever its type.

use grapevine_crdt::raw::{OrMap, PnCounter};
use grapevine_model::{
    Collection, EntityId,
    kv::{self, EncodedValue},
};
use grapevine_service::{ServiceError, Writer, commands::sets, delete_value, map_edit};

use super::{
    KeyType,
    lookup::{KeyEntities, at},
};

type Result<T> = core::result::Result<T, ServiceError>;

/// Stores an encoded value, and removes what the other collections hold under the key.
pub(super) fn put(
    id: &EntityId,
    encoded: EncodedValue,
    entities: &KeyEntities,
    writer: &mut Writer<'_, '_>,
) -> Result<()> {
    entities.clear(id, Some(KeyType::String), writer)?;
    writer.write(id, |edit| {
        let cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
        Ok((cells, ()))
    })
}

impl KeyEntities {
    /// Deletes what the collections hold under the key, but not what has the type `retained`.
    pub(super) fn clear(
        &self,
        id: &EntityId,
        retained: Option<KeyType>,
        writer: &mut Writer<'_, '_>,
    ) -> Result<()> {
        // A deletion of the key also counts against a value that has not arrived yet.
        let deletes_unknown = retained.is_none()
            && self.value.binding().is_none()
            && writer
                .context
                .only
                .is_none_or(|only| only == Collection::Kv);
        if deletes_unknown
            || (retained != Some(KeyType::String) && OrMap::new(&self.value).has_data())
        {
            delete_value(id, writer, |_| Ok(()))?;
        }
        if self.counter.is_visible() {
            writer.write(&at(id, Collection::Counters), |edit| {
                let counter = PnCounter::new(edit.entity, self.now_ms());
                Ok((counter.delete(edit.dot, edit.time), ()))
            })?;
        }
        if retained != Some(KeyType::Hash) && OrMap::new(&self.map).has_data() {
            writer.write(&at(id, Collection::Maps), |edit| {
                Ok((map_edit(edit, self.now_ms()).delete(), ()))
            })?;
        }
        if let Some(set) = self.set.as_ref().filter(|_| retained != Some(KeyType::Set)) {
            sets::clear(&set.key, &set.state, writer)?;
        }
        Ok(())
    }
}
