//! Writes to a map that have observed all that their node has.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{
    Dot, Entity, FieldCell, HiddenValues, LazyOrMap, OrMapView, OrMapWrite, Timestamp,
};

use super::{
    FieldValue, Map, MapConflicts, Patch, has_conflicts,
    patch::{Creates, PatchWriter},
    tree::field_value,
};
use crate::{
    data::{
        conflict::Settlement,
        number::{AddError, added, read_number},
    },
    merged,
};

/// If the deleted fields of a map take more than this, a put or a delete frees them.
const COMPACTION_BYTES: usize = 8 * 1_024 * 1_024;

/// New values of fields. `None` deletes the field.
pub type FieldChanges = BTreeMap<String, Option<FieldValue>>;

/// A write to a map. Its methods return the cells.
#[derive(Debug)]
pub struct MapEdit<'a> {
    pub(super) entity: &'a Entity,
    pub(super) state: LazyOrMap<'a>,
    exists: bool,
    pub(super) dot: Dot,
    pub(super) time: Timestamp,
    pub(super) now_ms: u64,
    protected: Option<&'a [String]>,
}

impl<'a> MapEdit<'a> {
    /// Begins the write `dot` at `time`. Fields that have expired at `now_ms` count as absent.
    #[must_use]
    pub fn new(entity: &'a Entity, dot: Dot, time: Timestamp, now_ms: u64) -> Self {
        let state = LazyOrMap::new(entity, now_ms);
        Self {
            entity,
            exists: state.deadline().is_some(),
            state,
            dot,
            time,
            now_ms,
            protected: None,
        }
    }

    /// Makes the write keep these fields, if there are any: see [`OrMapWrite::protect`].
    #[must_use]
    pub const fn protecting(mut self, fields: Option<&'a [String]>) -> Self {
        self.protected = fields;
        self
    }

    /// Returns true if the map exists before the write.
    #[must_use]
    pub const fn exists(&self) -> bool {
        self.exists
    }

    /// Returns the value of a field before the write.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<FieldValue> {
        self.exists
            .then(|| field_value(&self.state.partial([name]), name, self.now_ms))?
    }

    /// Deletes the map, and creates it with these fields. The conflicts of unchanged values stay. A
    /// protecting write keeps the deadline, unless it has another one.
    #[must_use]
    pub fn put(&self, fields: &Patch, expires_ms: Option<u64>) -> Vec<FieldCell> {
        let map = self.state.whole();
        let staying = if self.exists && has_conflicts(self.entity) {
            MapConflicts::from_view(map, self.now_ms).unchanged_by(map, fields)
        } else {
            HiddenValues::default()
        };
        let mut write = self.write();
        write.keep(&staying);
        let renews = if self.protected.is_some() {
            write.clear().create_map();
            expires_ms.is_some()
        } else {
            write.reset(expires_ms.into()).create_map();
            // The conflicts are in earlier generations, and must expire with the new map.
            !staying.is_empty()
        };
        if renews && self.state.deadline() != Some(expires_ms.into()) {
            write.expire(expires_ms.into());
        }
        if !staying.is_empty() {
            self.remove_others(&mut write, fields);
        }
        let cells = self.finish(&mut write, fields);
        if self.protected.is_some() {
            return cells;
        }
        self.compacted(cells)
    }

    /// Removes the visible fields that a put does not name. [`HiddenValues`] has only hashes of
    /// names, so it could keep one of them.
    fn remove_others(&self, write: &mut OrMapWrite<'_>, fields: &Patch) {
        let protected = self.protected.unwrap_or_default();
        write.removing(|write| {
            let map = write.map();
            for name in map.names(self.now_ms) {
                if fields.replacement(name).is_none()
                    && protected.iter().all(|field| field != name)
                    && map.get(name, self.now_ms).is_some()
                {
                    write.remove(name);
                }
            }
        });
    }

    /// Edits the map. It creates the map only if that is absent here, so a concurrent delete hides
    /// the changes.
    #[must_use]
    pub fn patch(&self, patch: &Patch) -> Vec<FieldCell> {
        self.patch_creating(patch, patch.has_values() && !self.exists())
    }

    /// Like [`Self::patch`], for the guard of a folder. A revocation never creates it: that would
    /// reveal the shares that its deletion hides.
    #[must_use]
    pub fn patch_guard(&self, patch: &Patch) -> Vec<FieldCell> {
        if patch.is_revocation() {
            self.patch_creating(patch, false)
        } else {
            self.patch(patch)
        }
    }

    fn patch_creating(&self, patch: &Patch, creates_map: bool) -> Vec<FieldCell> {
        let map = self.state.partial(patch.paths());
        let mut write = self.write_to(&map);
        if creates_map {
            write.create_map();
        } else {
            write.edit();
        }
        self.finish(&mut write, patch)
    }

    /// Sets or deletes fields. The new values create the map, so they outlive a concurrent delete.
    #[must_use]
    pub fn change(&self, changes: &FieldChanges) -> Vec<FieldCell> {
        let map = self.state.partial(changes.keys().map(String::as_str));
        let mut write = self.write_to(&map);
        if changes.values().any(Option::is_some) {
            write.create_map();
        } else {
            write.edit();
        }
        for (name, value) in changes {
            match value {
                Some(value) => write.set(&**name, value.encode()),
                None => write.remove(&**name),
            };
        }
        write.finish()
    }

    /// Adds `by` to the number in a field, and returns the number after it. A missing field stands
    /// at 0. The increment creates the map.
    pub fn add(&self, name: &str, by: i64) -> Result<(Vec<FieldCell>, i64), AddError> {
        let map = self.state.partial([name]);
        let after = self.number_after(&map, name, by)?;
        let mut write = self.write_to(&map);
        Ok((write.create_map().add(name, by).finish(), after))
    }

    /// Like [`Self::add`], as an edit of a map that exists.
    pub fn add_to_existing(&self, name: &str, by: i64) -> Result<(Vec<FieldCell>, i64), AddError> {
        let map = self.state.partial([name]);
        let after = self.number_after(&map, name, by)?;
        let mut write = self.write_to(&map);
        Ok((write.edit().add(name, by).finish(), after))
    }

    /// Settles the conflict `id`; `None` if there is no such conflict.
    #[must_use]
    pub fn settle(&self, id: &str, settlement: Settlement) -> Option<Vec<FieldCell>> {
        let conflicts = MapConflicts::from_view(self.state.whole(), self.now_ms);
        let (lost, staying) = conflicts.find(id, self.state.whole())?;
        let mut write = self.write();
        conflicts.settle(&lost, settlement, write.keep(&staying))?;
        Some(write.finish())
    }

    /// Deletes the map. That includes expired fields, which another node may have renewed. The
    /// conflicts of an absent map stay.
    #[must_use]
    pub fn delete(&self) -> Vec<FieldCell> {
        let mut write = self.state.whole().write(self.dot, self.time, self.now_ms);
        if self.exists() {
            self.compacted(write.clear().finish())
        } else if self.protected.is_some() {
            Vec::new()
        } else {
            self.compacted(write.clear_absent().finish())
        }
    }

    /// Sets when the map expires, if it exists.
    #[must_use]
    pub fn expire(&self, expires_ms: Option<u64>) -> Vec<FieldCell> {
        let map = self.state.for_expiry();
        map.write(self.dot, self.time, self.now_ms)
            .expire(expires_ms.into())
            .finish()
    }

    /// Returns the cells that write the whole map into an empty entity. There is always at least
    /// one, so that a deletion has its fence too.
    #[must_use]
    pub fn whole(&self) -> Vec<FieldCell> {
        let empty = Entity::default();
        let edit = MapEdit::new(&empty, self.dot, self.time, self.now_ms);
        let Some(map) = Map::read(self.entity, self.now_ms) else {
            return edit.write().touch().finish();
        };
        edit.put(&map.fields().collect(), map.expires_ms)
    }

    /// Returns `cells`, or cells with the same result that also free a map full of tombstones.
    fn compacted(&self, cells: Vec<FieldCell>) -> Vec<FieldCell> {
        if self.entity.tombstone_bytes() - self.entity.edit_marker_bytes() <= COMPACTION_BYTES {
            return cells;
        }
        let after = merged(self.entity, &cells);
        OrMapView::new(&after)
            .compacted_write(self.dot)
            .unwrap_or(cells)
    }

    fn number_after(&self, map: &OrMapView<'_>, name: &str, by: i64) -> Result<i64, AddError> {
        let before = field_value(map, name, self.now_ms)
            .filter(|_| self.exists)
            .map_or(Some(0), |value| read_number(&value.into_bytes()));
        added(before.ok_or(AddError::NotANumber)?, by)
    }

    fn finish(&self, write: &mut OrMapWrite<'_>, patch: &Patch) -> Vec<FieldCell> {
        let mut writer = PatchWriter {
            write,
            creates: &Creates::Missing,
            edit_id: None,
        };
        writer.apply(patch, self.now_ms);
        write.finish()
    }

    fn write(&self) -> OrMapWrite<'_> {
        self.write_to(self.state.whole())
    }

    fn write_to<'m>(&'m self, map: &'m OrMapView<'_>) -> OrMapWrite<'m> {
        let mut write = map.write(self.dot, self.time, self.now_ms);
        if let Some(fields) = self.protected {
            write.protect(fields);
        }
        write
    }
}
