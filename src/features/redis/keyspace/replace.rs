//! Replaces what a key has, whatever its type.

use grapevine_crdt::raw::{Entity, FieldCell, OrMapView, PnCounterView};
use grapevine_model::{
    Collection, EntityId,
    kv::{self, EncodedValue},
    map::MapEdit,
};
use grapevine_service::{CommandWriter, ServiceError, delete_value, set_commands};

use super::{
    KeyType,
    lookup::{KeyEntities, VisibleValue, at, non_empty},
};

type Result<T> = core::result::Result<T, ServiceError>;

/// A key that an operation changes, with its state before that operation.
pub(super) struct KeyEdit<'a, 'b, 'c> {
    pub(super) id: &'a EntityId,
    pub(super) entities: &'a KeyEntities<'a>,
    pub(super) visible: &'a VisibleValue<'a>,
    pub(super) now_ms: u64,
    pub(super) writer: &'a mut CommandWriter<'b, 'c>,
}

impl KeyEdit<'_, '_, '_> {
    /// Writes the cells that `decide` returns to the map of the key.
    pub(super) fn write_map<T>(
        &mut self,
        decide: impl FnOnce(MapEdit<'_>) -> (Vec<FieldCell>, T),
    ) -> Result<T> {
        let id = at(self.id, Collection::Maps);
        let judge = self.writer.context.judge(&id)?;
        self.writer.write(&id, |edit| {
            let (cells, result) = decide(judge.map_edit(edit, self.now_ms));
            Ok((judge.admit(edit, cells)?, result))
        })
    }

    /// Stores an encoded value, and removes what the other collections hold under the key.
    pub(super) fn put(&mut self, encoded: EncodedValue) -> Result<()> {
        self.clear(Some(KeyType::String))?;
        self.writer.write(self.id, |edit| {
            let cells = kv::put(edit.entity, encoded, edit.dot, edit.time);
            Ok((cells, ()))
        })
    }

    /// Deletes what the collections hold under the key, but not what has the type `retained`.
    pub(super) fn clear(&mut self, retained: Option<KeyType>) -> Result<()> {
        let has_data =
            |entity| non_empty(entity).is_some_and(|entity| OrMapView::new(entity).has_data());
        let entities = self.entities;
        // A deletion of the key also counts against a value that has not arrived yet.
        let deletes_unknown = retained.is_none()
            && entities.value.binding().is_none()
            && self.writer.may_write(self.id);
        if deletes_unknown || (retained != Some(KeyType::String) && has_data(&entities.value)) {
            delete_value(self.id, self.writer, |_| Ok(()))?;
        }
        // A hidden counter can be newer than what hides it, so it ends only with the whole key.
        let ends_counter = retained.is_none() || matches!(self.visible, VisibleValue::Counter(..));
        if ends_counter && entities.counter.as_ref().is_some_and(Entity::is_visible) {
            let id = at(self.id, Collection::Counters);
            self.writer.write(&id, |edit| {
                let counter = PnCounterView::new(edit.entity, self.now_ms);
                Ok((counter.delete(edit.dot, edit.time), ()))
            })?;
        }
        if retained != Some(KeyType::Hash) && has_data(&entities.map) {
            self.write_map(|map| (map.delete(), ()))?;
        }
        if let Some(set) = &entities.set
            && retained != Some(KeyType::Set)
        {
            set_commands::clear(&set.key, &set.state, self.writer)?;
        }
        Ok(())
    }
}
