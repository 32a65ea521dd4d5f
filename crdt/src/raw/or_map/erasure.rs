//! Erases the members that masks cancel from the bytes of their values.
//!
//! A value keeps its dot, so concurrent removals still cancel it. Each replica erases when it has
//! both the value and the mask, so replicas with the same writes have the same bytes. No view reads
//! a masked member, so erasing changes no result.
//!
//! The masks that 0.7.0 and earlier have stored only hide, until the clean-up writes them again. A
//! mask can arrive before its value, so only the clean-up drops a value that another replica's mask
//! names.

use std::collections::{BTreeMap, BTreeSet};

use super::{Content, Entry, Path, keys::content, part::ValueId, path, selection::Selection};
use crate::raw::{Cell, Entity, Field, FieldKey, Part, Value};

/// Returns a value without some members, each given as a list of names; `None` if that changes
/// nothing. The result must not depend on the order and grouping in which members are erased.
pub type Eraser = fn(&[u8], &[Vec<&str>]) -> Option<Vec<u8>>;

/// The key of each mask, by a value that it names and its path.
struct Masks<'a>(BTreeMap<(ValueId, Path<'a>), &'a FieldKey>);

impl<'a> Masks<'a> {
    fn new(fields: impl Iterator<Item = (&'a FieldKey, &'a Field)>) -> Self {
        let mut masks = BTreeMap::new();
        for (key, field) in fields {
            for cell in field.cells() {
                if let Some(Content::Mask(values)) = content(cell)
                    && let Some(path) = key.map_path()
                {
                    masks.extend(values.iter().map(|id| ((*id, path.clone()), key)));
                }
            }
        }
        Self(masks)
    }

    /// Returns the cell of `entry` without the members of the masks that `is_due` selects.
    fn erase(
        &self,
        entry: &Entry<'a>,
        is_due: impl Fn(&FieldKey) -> bool,
        erase: Eraser,
    ) -> Option<Cell> {
        let members: Vec<_> = (self.0.range((entry.id(), entry.path())..))
            .take_while(|((id, path), _)| *id == entry.id() && path.starts_with(&entry.path()))
            .filter(|(_, key)| is_due(key))
            .map(|((_, path), _)| path::names(&path.members[entry.members.len()..]).collect())
            .collect();
        if members.is_empty() {
            return None;
        }
        let rest = erase(entry.bytes, &members)?;
        let mut cell = entry.cell.clone();
        match &mut cell.value {
            Value::Part(Part(Content::Value(_, bytes))) => *bytes = rest.into(),
            Value::Part(Part(Content::TaggedValue(value))) => value.bytes = rest.into(),
            _ => return None,
        }
        Some(cell)
    }
}

impl Entity {
    /// Erases masked members after a merge into the fields `changed`. Returns the fields whose
    /// values it has changed.
    pub fn erase_masked<'k>(
        &mut self,
        changed: impl Iterator<Item = &'k FieldKey>,
        erase: Eraser,
    ) -> BTreeSet<FieldKey> {
        let totals = self.fields.totals();
        if totals.nested == 0 || totals.temporary == 0 {
            return BTreeSet::new();
        }
        let changed: BTreeSet<_> = changed.filter(|key| !key.is_creation()).collect();
        let mut selection = Selection::new(None);
        let paths = changed.iter().filter_map(|key| key.map_path()).collect();
        selection.add_paths(self, &paths);
        let masks = Masks::new(selection.fields.iter().copied());
        let mut rewritten = Vec::new();
        for (key, field) in selection.fields {
            // Earlier merges have applied the other masks, unless the value is new.
            let is_due = |mask: &FieldKey| changed.contains(key) || changed.contains(mask);
            let entries = field.cells().filter_map(|cell| Entry::new(key, cell));
            let cells = entries.filter_map(|entry| masks.erase(&entry, is_due, erase));
            rewritten.extend(cells.map(|cell| (key.clone(), cell)));
        }
        let keys = rewritten.iter().map(|(key, _)| key.clone()).collect();
        for (key, cell) in rewritten {
            self.fields.overwrite(key, cell);
        }
        keys
    }

    /// Returns `cell` as this entity would store it in the field `key`.
    #[must_use]
    pub fn erased_cell(&self, key: &FieldKey, cell: &Cell, erase: Eraser) -> Cell {
        Entry::new(key, cell)
            .filter(|_| key.map_path().is_some())
            .and_then(|entry| {
                Masks::new(self.nested_fields(&entry.path())).erase(&entry, |_| true, erase)
            })
            .unwrap_or_else(|| cell.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raw::{Dot, OrMapView, ReplicaId, Seq, Timestamp};

    #[test]
    fn a_mask_of_an_earlier_format_erases_only_after_the_clean_up() {
        let dot = |seq| Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(seq));
        let time = Timestamp::from_unix_ms;
        let erase = |entity: &mut Entity| {
            let keys: Vec<_> = entity.fields().map(|(key, _)| key.clone()).collect();
            entity.erase_masked(keys.iter(), |_, members| Some(members[0][0].into()));
            let map = OrMapView::new(entity);
            (map.entries[0].bytes.to_vec(), map.clean_up_times().len())
        };
        let mut entity = Entity::default();
        let map = OrMapView::new(&entity);
        let mut write = map.write(dot(1), time(1), 1);
        let cells = write.set("payment", b"all".to_vec()).finish();
        entity.merge_under(None, cells);
        let map = OrMapView::new(&entity);
        let card = Path::from("payment").join("card");
        let mut write = map.write(dot(2), time(2), 2);
        let mut cells = write.cancel(&card, &map.entries).finish();
        for change in &mut cells {
            if let Some(Content::Mask(values)) = content(&change.cell) {
                change.cell.value = Content::HidingMask(values.clone()).into();
            }
        }
        entity.merge_under(None, cells);
        assert_eq!(erase(&mut entity), (b"all".to_vec(), 1));

        let stable = [(dot(2).replica, dot(2).seq)].into_iter().collect();
        let cells = OrMapView::new(&entity).clean_up(&stable, &[].into(), 3, dot(3), time(3));
        entity.merge_under(None, cells);
        assert_eq!(erase(&mut entity), (b"card".to_vec(), 0));
    }
}
